// The eslint rules for new JavaScript files. tests/support/lint/run copies this file beside the packages.
import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  { rules: { eqeqeq: 'error', 'no-var': 'error', 'prefer-const': 'error' } },
  { files: ['console/**'], languageOptions: { globals: globals.browser } },
  { ignores: ['console/**'], languageOptions: { globals: globals.node } },
];
