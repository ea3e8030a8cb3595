// Generates docs/reference/refusal-codes.md from the table in proto/refusals/ (`npm run docs:refusals`).
// With --check, the script writes nothing, and exits with status 1 if the page is out of date.
const { readFileSync, writeFileSync } = require('node:fs');
const { join } = require('node:path');
const { runInNewContext } = require('node:vm');
const { buildSync } = require('esbuild');

const ROOT = join(__dirname, '..');
const PAGE = join(ROOT, 'docs/reference/refusal-codes.md');
const INTRODUCTION = `# Refusal codes

<!-- Generated from proto/refusals/ by \`npm run docs:refusals\`. Do not edit. -->

When krg refuses a request, the message ends with a code in brackets, such as \`[uses-io-uring]\`.
\`krgps -o cantmove\` shows the same codes. Messages may change between versions but codes do not,
so scripts should match the code. Commands exit with status 2 for the kind \`bad-input\`, and with
status 1 for all other kinds.
`;

/** Loads the table from its TypeScript source, so that the script does not depend on a build. */
function loadTable() {
  const entryPoints = [join(ROOT, 'proto/refusals/table.ts')];
  const { outputFiles } = buildSync({ entryPoints, bundle: true, write: false, format: 'cjs' });
  const context = { module: { exports: {} } };
  runInNewContext(outputFiles[0].text, context);
  return context.module.exports.REFUSALS_BY_SUBJECT;
}

function renderRow([code, { kind, summary, remedy }]) {
  const cells = [`\`${code}\``, kind, summary, remedy].map((cell) => cell.replaceAll('|', '\\|'));
  return `| ${cells.join(' | ')} |\n`;
}

function renderSection([subject, definitions]) {
  const rows = Object.entries(definitions).map(renderRow).sort();
  if (rows.length === 0) return '';
  return `\n## ${subject}\n\n| Code | Kind | Cause | What to do |\n|---|---|---|---|\n${rows.join('')}`;
}

const page = INTRODUCTION + Object.entries(loadTable()).map(renderSection).join('');
if (!process.argv.includes('--check')) writeFileSync(PAGE, page);
else if (readFileSync(PAGE, 'utf8') !== page) {
  process.stderr.write('docs/reference/refusal-codes.md is out of date. Run `npm run docs:refusals`.\n');
  process.exitCode = 1;
}
