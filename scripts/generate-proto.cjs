#!/usr/bin/env node
// Generates proto/generated/ from the .proto files in proto/: the TypeScript types, and krg.json, which holds
// all definitions and is loaded at run time. The build runs this script, and Git ignores the output.
'use strict';

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
// Load the same copy of protobufjs that proto-loader-gen-types uses, so that krg.json and the types agree.
const protobuf = require(require.resolve('protobufjs', { paths: [require.resolve('@grpc/proto-loader')] }));
const generateControl = require('./generate-control.cjs');

const root = path.dirname(__dirname);
const generatedFolder = path.join(root, 'proto', 'generated');

// These options must match the loader options in proto/index.ts, so that the types describe the decoded
// messages.
const typeOptions = [
  '--longs=Number',
  '--enums=String',
  '--defaults',
  '--oneofs',
  '--includeComments',
  '--grpcLib=@grpc/grpc-js',
];

const protoFiles = () =>
  fs
    .readdirSync(path.join(root, 'proto'))
    .filter((name) => name.endsWith('.proto'))
    .sort();

const writeTypes = (names, folder) => {
  const generator = path.join(root, 'node_modules', '.bin', 'proto-loader-gen-types');
  execFileSync(generator, [...typeOptions, `--includeDirs=proto`, `--outDir=${folder}`, ...names], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  // For a file without services, the generator writes unused helper types, which noUnusedLocals would report.
  for (const name of names.map((proto) => path.join(folder, proto.replace(/\.proto$/, '.ts')))) {
    fs.writeFileSync(name, `// @ts-nocheck\n${fs.readFileSync(name, 'utf8')}`);
  }
};

const writeDefinitions = (names, folder) => {
  const definitions = new protobuf.Root();
  definitions.resolvePath = (_origin, target) => path.resolve(root, 'proto', target);
  definitions.loadSync(names, { keepCase: false });
  definitions.resolveAll();
  fs.writeFileSync(path.join(folder, 'krg.json'), `${JSON.stringify(definitions.toJSON(), null, 1)}\n`);
};

const filesUnder = (folder) =>
  (fs.existsSync(folder) ? fs.readdirSync(folder, { recursive: true }) : [])
    .filter((name) => fs.statSync(path.join(folder, name)).isFile())
    .sort();

const same = (left, right) =>
  fs.existsSync(left) && fs.existsSync(right) && fs.readFileSync(left).equals(fs.readFileSync(right));

/** Lists the files that differ between `fresh` and proto/generated/, or exist in only one of the two. */
const differences = (fresh) =>
  [...new Set([...filesUnder(fresh), ...filesUnder(generatedFolder)])]
    .sort()
    .filter((name) => !same(path.join(fresh, name), path.join(generatedFolder, name)));

// Updates proto/generated/ file by file, so that a concurrent compiler never finds the folder empty.
const replace = (fresh, names) => {
  const stale = differences(fresh);
  for (const name of stale) {
    const [source, target] = [path.join(fresh, name), path.join(generatedFolder, name)];
    fs.mkdirSync(path.dirname(target), { recursive: true });
    if (fs.existsSync(source)) fs.copyFileSync(source, target);
    else fs.rmSync(target);
  }
  console.log(
    stale.length === 0
      ? 'proto/generated is up to date'
      : `proto/generated: ${stale.length} files written or removed, from ${names.join(', ')}`,
  );
};

const main = () => {
  const fresh = fs.mkdtempSync(path.join(os.tmpdir(), 'krg-proto-'));
  try {
    const names = protoFiles();
    if (names.length > 0) writeTypes(names, fresh);
    writeDefinitions(names, fresh);
    fs.writeFileSync(
      path.join(fresh, 'control.ts'),
      generateControl(path.join(root, 'proto/native/control.proto')),
    );
    replace(fresh, names);
  } finally {
    fs.rmSync(fresh, { recursive: true, force: true });
  }
};

main();
