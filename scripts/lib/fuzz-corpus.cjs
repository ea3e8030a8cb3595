// fuzz-corpus.cjs pack|unpack FILE DIRECTORY: converts between libFuzzer's corpus, a directory with one file per
// input, and the form in the repository, a file with one input per line in hexadecimal.
'use strict';

const { createHash } = require('node:crypto');
const fs = require('node:fs');
const path = require('node:path');

const [command, file, directory] = process.argv.slice(2);

if (command === 'pack') {
  const lines = fs.readdirSync(directory).map((name) => fs.readFileSync(path.join(directory, name), 'hex'));
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(file, `${lines.sort().join('\n')}\n`);
} else {
  fs.mkdirSync(directory, { recursive: true });
  const lines = fs.existsSync(file) ? fs.readFileSync(file, 'utf8').split('\n') : [];
  for (const input of lines.filter(Boolean).map((line) => Buffer.from(line, 'hex')))
    fs.writeFileSync(path.join(directory, createHash('sha1').update(input).digest('hex')), input);
}
