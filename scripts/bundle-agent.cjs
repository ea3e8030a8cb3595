#!/usr/bin/env node
// Build step that shortens the startup of the agent (krgd). Bundles dist/agent/krgd.js and its dependencies
// into a single file, and writes a V8 code cache for the bundle. agent/bundle.ts loads both.
'use strict';

const { execFileSync } = require('node:child_process');
const { readFileSync, rmSync } = require('node:fs');
const path = require('node:path');
const esbuild = require('esbuild');

const root = path.dirname(__dirname);
const agent = path.join(root, 'dist/agent');
const { CODE_CACHE_FILE } = require('../dist/agent/bundle');
const { NODE_FLAGS } = require('../dist/agent/platform/config/node-flags');

// Bundling changes __dirname to the folder of the bundle. This esbuild plugin rewrites __dirname in each
// module to the module's original folder, so that the module still finds its neighboring files.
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
  rmSync(CODE_CACHE_FILE, { force: true }); // V8 accepts a stale code cache for any source text of the same length.
  await esbuild.build({
    absWorkingDir: root,
    entryPoints: ['dist/agent/krgd.js'],
    outfile: 'dist/agent/krgd-bundle.js',
    bundle: true,
    platform: 'node',
    // Most agents never load these packages.
    external: ['@peculiar/x509', 'multicast-dns', 'reflect-metadata'],
    plugins: [ownFolders],
    minifyWhitespace: true,
    lineLimit: 120, // keeps the lines that a stack trace refers to readable
    legalComments: 'none', // the packages ship in node_modules/, with their licenses
    banner: { js: '(function (exports, require, __dirname) {' },
    footer: { js: '})' },
    logLevel: 'warning',
  });
  execFileSync(process.execPath, [...NODE_FLAGS, '-e', compile], { stdio: 'inherit' });
};

void main();
