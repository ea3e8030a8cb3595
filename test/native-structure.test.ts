// Checks the structure of native/: every file belongs to an area, an area includes only the areas below it, and
// includes form no cycle. docs/development/code-map.md describes the areas.
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The files that each file includes. All paths are relative to native/. */
type Includes = ReadonlyMap<string, readonly string[]>;

const NATIVE = join(__dirname, '../native');

/** The other areas whose headers each area may include. */
const AREAS: Readonly<Record<string, readonly string[]>> = {
  base: [],
  transport: ['base'],
  sandbox: ['base', 'transport'],
  migration: ['base', 'transport', 'sandbox'],
  guests: ['base', 'transport', 'sandbox', 'migration'],
  commands: ['base', 'migration'],
  services: ['base'],
  lab: ['base'],
};

/** The folders in which some modules (a C file with its header) include each other. This list only shrinks. */
const FOLDERS_WITH_MODULE_CYCLES: ReadonlySet<string> = new Set([
  'guests/deputy',
  'guests/shim',
  'migration/pages',
  'sandbox/netproxy/common',
  'sandbox/netproxy/remote',
  'transport/streams',
]);

const areaOf = (path: string): string => path.split('/')[0] ?? '';
const moduleOf = (path: string): string => path.replace(/\.[ch]$/, '');

// A generated header is included without a folder.
const INCLUDES: Includes = new Map(
  globSync('**/*.[ch]', { cwd: NATIVE, exclude: ['build'] }).map((path) => {
    const lines = readFileSync(join(NATIVE, path), 'utf8').matchAll(/^#include "(.+\/.+)"/gm);
    return [path, [...lines].map(([, included = '']) => included)];
  }),
);

function forbiddenIncludes(includes: Includes): string[] {
  return [...includes].flatMap(([path, targets]) =>
    targets
      .filter((target) => ![areaOf(path), ...(AREAS[areaOf(path)] ?? [])].includes(areaOf(target)))
      .map((target) => `${path} includes ${target}`),
  );
}

/** Groups the files by `groupOf`, and returns the groups that include themselves through another group. */
function groupsInCycles(includes: Includes, groupOf: (path: string) => string): string[] {
  const edges = new Map<string, Set<string>>();
  for (const [path, targets] of includes) {
    const others = targets.map(groupOf).filter((group) => group !== groupOf(path));
    edges.set(groupOf(path), new Set([...(edges.get(groupOf(path)) ?? []), ...others]));
  }
  return [...edges.keys()].filter((start) => {
    const reached = new Set(edges.get(start));
    for (const group of reached) for (const next of edges.get(group) ?? []) reached.add(next);
    return reached.has(start);
  });
}

test('every file lies in a folder of an area, and every area has files', () => {
  const paths = [...INCLUDES.keys()];
  expect(new Set(paths.map(areaOf))).toEqual(new Set(Object.keys(AREAS)));
  expect(paths.filter((path) => dirname(path) === areaOf(path))).toEqual([]);
});

test('an area includes only the areas below it', () => {
  expect(forbiddenIncludes(INCLUDES)).toEqual([]);
});

test.each([
  ['areas', areaOf],
  ['folders', dirname],
  ['files', (path: string): string => path],
])('includes form no cycle between %s', (_, groupOf) => {
  expect(groupsInCycles(INCLUDES, groupOf)).toEqual([]);
});

test('includes form no cycle between modules, except in the listed folders', () => {
  const folders = groupsInCycles(INCLUDES, moduleOf).map((module) => dirname(module));
  expect(new Set(folders)).toEqual(FOLDERS_WITH_MODULE_CYCLES);
});

test('the checks report an upward include and a cycle', () => {
  const includes = new Map([
    ['base/io/a.c', ['lab/enter/b.h']],
    ['lab/enter/b.c', ['base/io/a.h']],
    ['lab/enter/c.c', ['lab/enter/b.h']],
  ]);
  expect(forbiddenIncludes(includes)).toEqual(['base/io/a.c includes lab/enter/b.h']);
  expect(groupsInCycles(includes, moduleOf)).toEqual(['base/io/a', 'lab/enter/b']);
});
