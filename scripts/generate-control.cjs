// Generates the TypeScript definitions of proto/native/control.proto, for generate-proto.cjs. The generator of
// the gRPC types is not used, because that generator makes `required` fields optional.
'use strict';

const protobuf = require('protobufjs');

const SCALARS = { bool: 'boolean', string: 'string', bytes: 'Buffer' }; // the other scalars are numbers

const camelCase = (name) => name.toLowerCase().replace(/_(.)/g, (_, letter) => letter.toUpperCase());

function valueType({ resolvedType, type }, suffix) {
  if (resolvedType instanceof protobuf.Enum)
    return `(${Object.keys(resolvedType.values)
      .map((name) => `'${name}'`)
      .join(' | ')})`;
  return resolvedType === null ? (SCALARS[type] ?? 'number') : resolvedType.name + suffix;
}

// An input may omit an empty list. A decoded message, whose type name ends in `__Output`, has every list.
function messageType({ name, fieldsArray }, suffix) {
  const members = fieldsArray.map((field) => {
    const isPresent = field.required || (field.repeated && suffix !== '');
    const type = field.repeated ? `readonly ${valueType(field, suffix)}[]` : valueType(field, suffix);
    return `  readonly ${field.name}${isPresent ? '' : '?'}: ${type};\n`;
  });
  return `export interface ${name}${suffix} {\n${members.join('')}}`;
}

/** Returns the text of the TypeScript module for the schema at `path`. */
module.exports = (path) => {
  const root = new protobuf.Root().loadSync(path).resolveAll();
  const messages = root.nestedArray.filter((nested) => nested instanceof protobuf.Type);
  const frames = Object.entries(root.lookupEnum('FrameType').values).map(([name, number]) => [
    camelCase(name),
    number,
  ]);
  const byName = (suffix) => messages.map(({ name }) => `  ${name}: ${name}${suffix};\n`).join('');
  return [
    '// Generated from proto/native/control.proto. Do not edit.',
    `export const FRAME = ${JSON.stringify(Object.fromEntries(frames), null, 2)} as const;`,
    ...messages.flatMap((message) => [messageType(message, ''), messageType(message, '__Output')]),
    `export interface Inputs {\n${byName('')}}`,
    `export interface Outputs {\n${byName('__Output')}}`,
    `export const DEFINITIONS: object = ${JSON.stringify(root.toJSON())};\n`,
  ].join('\n');
};
