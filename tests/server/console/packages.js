// run.py installs the npm packages into the build directory, where `import` would not look for them.
import { createRequire } from 'node:module';

export const requirePackage = createRequire(`${process.env.CONSOLE_PACKAGES}/`);
