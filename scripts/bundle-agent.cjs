#!/usr/bin/env node
// Makes of dist/agent/krgd.js and all that it needs one file, and V8's code of it (agent/bundle.ts).
'use strict';

const { execFileSync } = require('node:child_process');
const { readFileSync, rmSync } = require('node:fs');
const path = require('node:path');
const esbuild = require('esbuild');

const root = path.dirname(__dirname);
const agent = path.join(root, 'dist/agent');
const { CODE_CACHE_FILE } = require('../dist/agent/bundle');
const { NODE_FLAGS } = require('../dist/agent/platform/config/node-flags');

// Files that look for others beside them find them from where the one file lies.
const ownFolders = {
  name: 'own-folders',
  setup: (build) =>
    build.onLoad({ filter: /\/dist\/.*\.js$/ }, ({ path: file }) => {
      const folder = JSON.stringify(path.relative(agent, path.dirname(file)));
      return {
        contents: readFileSync(file, 'utf8').replace(
          /\b__dirname\b/g,
          `require('node:path').join(__dirname, ${folder})`,
        ),
      };
    }),
};

const compile = `const { CODE_CACHE_FILE, loadBundle } = require(${JSON.stringify(path.join(agent, 'bundle'))});
  require('node:fs').writeFileSync(CODE_CACHE_FILE, loadBundle().script.createCachedData())`;

const main = async () => {
  rmSync(CODE_CACHE_FILE, { force: true }); // V8 takes that of any text of the same length
  await esbuild.build({
    absWorkingDir: root,
    entryPoints: ['dist/agent/krgd.js'],
    outfile: 'dist/agent/krgd-bundle.js',
    bundle: true,
    platform: 'node',
    external: ['@peculiar/x509', 'multicast-dns', 'reflect-metadata'], // hardly any agent ever needs them
    plugins: [ownFolders],
    minifyWhitespace: true,
    lineLimit: 120, // the lines that a stack trace names can be read
    legalComments: 'none', // the packages are in node_modules/, with their licences
    banner: { js: '(function (exports, require, __dirname) {' },
    footer: { js: '})' },
    logLevel: 'warning',
  });
  execFileSync(process.execPath, [...NODE_FLAGS, '-e', compile], { stdio: 'inherit' });
};

void main();
