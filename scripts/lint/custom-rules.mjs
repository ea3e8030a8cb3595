// krg's own oxlint rules: import restrictions between folders, and the constructs that pure code may not use.
// oxlint.config.mjs configures the rules.
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '../..');
const isBelow = (folder) => (path) => path === folder || path.startsWith(`${folder}/`);

/**
 * Rule that restricts imports. The option is a list of { target, from: [folder], except: [path], message }:
 * a file under `target` may not import anything under a `from` folder, apart from the paths in `except`.
 */
const fences = {
  meta: { schema: false },
  create: (context) => {
    const file = relative(root, context.filename);
    const applicable = context.options[0].filter(({ target }) => isBelow(target)(file));
    const checkImport = ({ source }) => {
      if (!source?.value?.startsWith?.('.')) return;
      const imported = join(dirname(file), source.value).replace(/[.]ts$/, '');
      for (const { from, except = [], message } of applicable) {
        const matches = (folder) => isBelow(folder)(imported);
        if (from.some(matches) && !except.some(matches)) context.report({ node: source, message });
      }
    };
    return {
      ImportDeclaration: checkImport,
      ExportNamedDeclaration: checkImport,
      ExportAllDeclaration: checkImport,
      ImportExpression: checkImport,
      TSImportType: checkImport,
      CallExpression: ({ callee, arguments: [first] }) =>
        callee.name === 'require' && checkImport({ source: first }),
    };
  },
};

/**
 * Creates a rule that reports each AST node of `type` for which `matches` returns true. The rule's only
 * option is the error message.
 */
const forbidNode = (type, matches = () => true) => ({
  meta: { schema: false },
  create: (context) => ({
    [type]: (node) => matches(node) && context.report({ node, message: context.options[0] }),
  }),
});

export default {
  meta: { name: 'krg' },
  rules: {
    fences,
    'no-await': forbidNode('AwaitExpression'),
    'no-clock': forbidNode(
      'NewExpression',
      ({ callee, arguments: args }) => callee.name === 'Date' && args.length === 0,
    ),
    'no-late-import': forbidNode('ImportExpression'),
  },
};
