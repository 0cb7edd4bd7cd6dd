import { requirePackage } from './packages.js';

const globals = requirePackage('globals');

export default [
  requirePackage('@eslint/js').configs.recommended,
  {
    rules: {
      eqeqeq: 'error',
      'max-len': ['error', { code: 140, tabWidth: 2 }],
      'no-eval': 'error',
      'no-var': 'error',
      'prefer-const': 'error',
      semi: 'error',
    },
  },
  {
    files: ['src/console/*.js'],
    languageOptions: { globals: globals.browser },
    rules: {
      'no-restricted-properties': ['error', ...['innerHTML', 'outerHTML', 'insertAdjacentHTML'].map((property) =>
        ({ property, message: 'The text of users must stay text. Use h() and patch().' }))],
    },
  },
  // The tests run in Node and pass some of their functions to the browser.
  { files: ['tests/server/console/*.js'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
