// What eslint looks for in console/; all of it is part of eslint itself.
const names = `AbortController Blob Comment Element Event File HTMLAnchorElement Intl NodeFilter ResizeObserver Response Text TextDecoder
    TextEncoder URL URLSearchParams addEventListener clearTimeout console document fetch getSelection history innerHeight innerWidth
    localStorage location matchMedia navigator queueMicrotask removeEventListener requestAnimationFrame scrollTo atob btoa sessionStorage AbortSignal
    setInterval setTimeout`;
const rules = `array-callback-return constructor-super eqeqeq for-direction getter-return no-async-promise-executor no-case-declarations
    no-class-assign no-compare-neg-zero no-cond-assign no-const-assign no-constant-binary-expression no-constant-condition no-debugger
    no-dupe-args no-dupe-class-members no-dupe-else-if no-dupe-keys no-duplicate-case no-empty no-empty-pattern no-eval no-ex-assign
    no-fallthrough no-func-assign no-global-assign no-implied-eval no-import-assign no-inner-declarations no-invalid-regexp
    no-irregular-whitespace no-loss-of-precision no-misleading-character-class no-new-func no-new-wrappers no-promise-executor-return
    no-prototype-builtins no-redeclare no-regex-spaces no-script-url no-self-assign no-self-compare no-setter-return no-sparse-arrays
    no-template-curly-in-string no-this-before-super no-throw-literal no-undef no-unexpected-multiline no-unmodified-loop-condition
    no-unreachable no-unreachable-loop no-unsafe-finally no-unsafe-negation no-unsafe-optional-chaining no-unused-labels
    no-unused-private-class-members no-unused-vars no-useless-backreference no-useless-catch no-useless-escape no-var no-with object-shorthand
    prefer-const require-yield use-isnan valid-typeof`;
const list = (text, value) => Object.fromEntries(text.split(/\s+/).map((name) => [name, value]));

export default [
  {
    languageOptions: { globals: list(names, 'readonly') },
    linterOptions: { reportUnusedDisableDirectives: true },
    rules: { ...list(rules, 'error'), 'no-unused-vars': ['error', { argsIgnorePattern: '^_' }], 'no-promise-executor-return': ['error', { allowVoid: true }] },
  },
];
