// Loaded first by every Node.js command in bin/. In a checkout that has not been built, says what to run and
// exits, where Node.js would print a stack trace.
'use strict';

const { existsSync } = require('node:fs');
const { basename, join } = require('node:path');

const root = join(__dirname, '../..');
// The web page is the last output of the build, so an interrupted build is detected too.
if (!['dist/web/page/index.html', 'node_modules'].every((path) => existsSync(join(root, path)))) {
  const [, script = '', argument = ''] = process.argv;
  const name = script.endsWith('.js') ? argument : basename(script); // a shell wrapper passes its name
  process.stderr.write(`${name}: krg is not built yet. Run "npm run setup" in ${root}.\n`);
  process.exit(1);
}
