// fuzz-worker.cjs TARGET [DIRECTORY]: runs a TypeScript fuzz target with Istanbul's coverage counters. Without
// DIRECTORY, serves libFuzzer through test/fuzz/node-bridge.c. With DIRECTORY, replays the inputs in that
// directory and prints the line coverage of each file. See docs/development/fuzzing.md.
'use strict';

const fs = require('node:fs');
const Module = require('node:module');
const path = require('node:path');
const { fileURLToPath } = require('node:url');
const { transformSync } = require('@swc/core');
const { createInstrumenter } = require('istanbul-lib-instrument');

const ROOT = path.join(__dirname, '../..');
const COUNTERS = 1 << 15; // as in node-bridge.c; the second half is for marks
const BRIDGE_FD = 3;
// The agent has one thread, so a slow parser is a denial of service. CPU time does not depend on the load.
const MAX_CPU_MS = 2000;

const [target, directory] = process.argv.slice(2);
const targetFile = path.join(ROOT, 'test/fuzz/targets', `${target}.ts`);
const counters = new Uint8ClampedArray(COUNTERS);

function filesListedAs(directive) {
  const lines = fs.readFileSync(targetFile, 'utf8').matchAll(new RegExp(`^// ${directive}: (.*)$`, 'gm'));
  return [...lines]
    .flatMap(([, list]) => list.split(' '))
    .map((file) => fs.realpathSync(path.join(ROOT, file)));
}

// Compiles TypeScript on demand, and adds counters to the files that the target lists.
function loadTarget() {
  const instrumented = new Set([...filesListedAs('Covers'), ...filesListedAs('Explores')]);
  const instrumenter = createInstrumenter({ esModules: true, parserPlugins: ['typescript'] });
  const read = (file) => {
    const source = fs.readFileSync(file, 'utf8');
    return instrumented.delete(file) ? instrumenter.instrumentSync(source, file) : source;
  };
  // Unlike `Module._extensions`, the hook also sees the ES modules that a library imports.
  Module.registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const file = url.startsWith('file:') ? fileURLToPath(url) : '';
      return file.endsWith('.js') && instrumented.has(file) ? { ...loaded, source: read(file) } : loaded;
    },
  });
  Module._extensions['.ts'] = (module, file) => {
    const jsc = { target: 'es2024', parser: { syntax: 'typescript' } };
    module._compile(
      transformSync(read(file), { swcrc: false, jsc, module: { type: 'commonjs' } }).code,
      file,
    );
  };
  const { fuzz } = require(targetFile);
  if (instrumented.size > 0)
    throw new Error(`${target} lists but does not load ${[...instrumented].join(' ')}`);
  return fuzz;
}

// Replaces Istanbul's counters of statements (`s`) and branches (`b`) with views of `counters`.
function shareCounters() {
  let used = 0;
  const allocate = (count) => counters.subarray(used, (used += count));
  for (const file of Object.values(globalThis.__coverage__)) {
    file.s = allocate(Object.keys(file.s).length);
    file.b = Object.values(file.b).map((arms) => allocate(arms.length));
  }
  if (used > COUNTERS / 2) throw new Error(`${target} needs ${used} counters: list fewer files`);
}

function countMark(text) {
  let hash = 0;
  for (let index = 0; index < text.length; index++)
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  counters[COUNTERS / 2 + ((hash >>> 8) % (COUNTERS / 2))] = 1;
}

// Exits when libFuzzer has closed the connection.
function receive(size) {
  const bytes = Buffer.alloc(size);
  for (let offset = 0, count; offset < size; offset += count)
    if ((count = fs.readSync(BRIDGE_FD, bytes, offset, size - offset)) === 0) process.exit(0);
  return bytes;
}

async function serve(fuzz) {
  shareCounters();
  const mark = process.env.KRG_FUZZ_NO_MARKS === undefined ? countMark : () => undefined;
  for (;;) {
    fs.writeFileSync(BRIDGE_FD, counters); // the first time, this only announces that the worker is ready
    const input = receive(receive(4).readUInt32LE());
    const start = process.cpuUsage();
    counters.fill(0);
    await fuzz(input, mark);
    const cpuMs = process.cpuUsage(start).user / 1000;
    if (cpuMs > MAX_CPU_MS) throw new Error(`the input took ${cpuMs} ms of CPU time`);
  }
}

// As in Istanbul's reports, a line counts if a statement starts there, and is covered if such a statement ran.
async function report(fuzz) {
  for (const name of fs.readdirSync(directory))
    await fuzz(fs.readFileSync(path.join(directory, name)), () => undefined);
  const print = (name, covered, all, rest) =>
    console.log(`${name.padEnd(56)} ${((100 * covered) / all).toFixed(2).padStart(6)}%  ${rest}`);
  let [allLines, missedLines] = [0, 0];
  for (const file of filesListedAs('Covers')) {
    const { s: counts, statementMap } = globalThis.__coverage__[file];
    const linesOf = (ids) => new Set(ids.map((id) => statementMap[id].start.line));
    const lines = linesOf(Object.keys(counts));
    const covered = linesOf(Object.keys(counts).filter((id) => counts[id] > 0));
    const missed = [...lines].filter((line) => !covered.has(line));
    print(path.relative(ROOT, file), covered.size, lines.size, `missed: ${missed.join(' ') || 'none'}`);
    allLines += lines.size;
    missedLines += missed.length;
  }
  print('TOTAL', allLines - missedLines, allLines, `of ${allLines} lines`);
}

void (directory === undefined ? serve : report)(loadTarget());
