// Rules of this tree's own for oxlint: who may import whom, and what pure code does without.
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '../..');
const isBelow = (folder) => (path) => path === folder || path.startsWith(`${folder}/`);

/** `fences`: [{ target, from: [folder], except: [path], message }]; who is below `target` imports nothing below `from`. */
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

/** A rule whose one option is its message: no node of this type for which `isMeant` holds. */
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
