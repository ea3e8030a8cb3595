// Checks the Markdown documentation: links resolve, every page in docs/ is in the index, prose is wrapped,
// and the paths that comments and manual pages give for documentation pages exist.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';

const ROOT = join(__dirname, '..');
const MAX_COLUMNS = 100;
const SOURCE_FOLDERS = 'agent bin cli docs lab native proto scheduler scripts systemd task web'.split(' ');

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const withoutCodeBlocks = (text: string): string => text.replace(/^ *```[^]*?^ *```/gm, '');

/** Lists the regular files below a folder, as paths from the root of the repository. */
const filesIn = (folder: string): string[] =>
  readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(ROOT.length + 1));

const pages = [...readdirSync(ROOT), ...filesIn('docs')].filter((path) => path.endsWith('.md'));

/** The relative link targets of a page, each as a path from the root and an optional heading anchor. */
function linksOf(page: string, text = read(page)): { path: string; anchor: string | undefined }[] {
  return [...withoutCodeBlocks(text).matchAll(/\]\((?![a-z]+:)([^)#\s]*)(?:#([^)\s]+))?\)/g)].map(
    ([, target = '', anchor]) => ({
      path: target === '' ? page : normalize(join(dirname(page), target)),
      anchor,
    }),
  );
}

/** The anchors that GitHub generates for the headings of a page. */
function anchorsOf(page: string): string[] {
  return [...withoutCodeBlocks(read(page)).matchAll(/^#+ (.*)/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
}

function brokenLinks(page: string, text = read(page)): string[] {
  return linksOf(page, text)
    .filter(
      ({ path, anchor }) =>
        !existsSync(join(ROOT, path)) || (anchor !== undefined && !anchorsOf(path).includes(anchor)),
    )
    .map(({ path, anchor }) => `${page} -> ${path}${anchor === undefined ? '' : `#${anchor}`}`);
}

test('every relative link leads to an existing file and heading', () => {
  expect(pages.flatMap((page) => brokenLinks(page))).toEqual([]);
});

test('the link check reports a missing file and a missing heading', () => {
  const text = '[a](glossary.md#nodes) [b](missing.md) [c](glossary.md#missing) [d](https://example.org)';
  expect(brokenLinks('docs/README.md', text)).toEqual([
    'docs/README.md -> docs/missing.md',
    'docs/README.md -> docs/glossary.md#missing',
  ]);
});

test('the index links to every page in docs/', () => {
  const indexed = new Set(['docs/README.md', ...linksOf('docs/README.md').map(({ path }) => path)]);
  expect(pages.filter((page) => page.startsWith('docs/') && !indexed.has(page))).toEqual([]);
});

test('prose is wrapped at 100 columns', () => {
  // Table rows and a line that holds a single link cannot be wrapped.
  const isTooLong = (line: string): boolean =>
    line.length > MAX_COLUMNS && !/^\s*(\||(- )?!?\[[^\]]*\]\(\S*$)/.test(line);
  const longLines = pages.flatMap((page) =>
    withoutCodeBlocks(read(page))
      .split('\n')
      .filter(isTooLong)
      .map((line) => `${page}: ${line}`),
  );
  expect(longLines).toEqual([]);
});

test('every documentation page that the source names exists', () => {
  const missing = SOURCE_FOLDERS.flatMap(filesIn)
    .filter((file) => !/^(native\/build|proto\/generated)\//.test(file))
    .flatMap((file) =>
      [...read(file).matchAll(/\bdocs\/[\w/-]+\.md\b/g)]
        .filter(([page]) => !existsSync(join(ROOT, page)))
        .map(([page]) => `${file} -> ${page}`),
    );
  expect(missing).toEqual([]);
});
