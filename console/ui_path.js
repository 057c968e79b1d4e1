/** The setting ui_config.content_path. If it has another value, the server generates this file. */
export const UI_PATH = '/ui/';
