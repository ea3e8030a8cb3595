// Fuzzes the gate with the requests and responses of every RPC between machines. A message is either raw
// bytes or is built from the schema. The gate must never throw. An accepted message must have no more values
// than the scan has counted, must contain only safe values, and must be accepted again after a node relays it.
//
// Covers: proto/wire-scan.ts proto/validate.ts proto/field-rules.ts proto/byte-text.ts proto/name-codec.ts
// Explores: agent/cluster/rpc/gate.ts
import assert from 'node:assert/strict';
import { Type } from 'protobufjs/light';
import { decodeMessage } from '../../../agent/cluster/rpc/gate';
import { packageDefinition } from '../../../proto';
import { bytesOf, textOf } from '../../../proto/byte-text';
import { CALL_LIMITS } from '../../../proto/call-limits';
import { DISPLAY_TEXTS, FIELD_RULES } from '../../../proto/field-rules';
import { scanMessage } from '../../../proto/wire-scan';
import { assertPrintable, FuzzInput, typeOf, type FuzzTarget, type Mark } from '../input';

const CALLS = Object.entries(CALL_LIMITS).flatMap(([service, methods]) =>
  Object.keys(methods).map((method) => ({ service, method })),
);
const WORDS = ['stat', '../x', '\x1b[2J', '\0', '\xed\xa0\x80', '\xe2\x80\xae', '__proto__', 'a'.repeat(129)];

function checkScalar(key: string, value: unknown, isRestricted: boolean): void {
  const hasOwnRule = FIELD_RULES[key] !== undefined;
  if (typeof value === 'number') assert(Number.isFinite(value) || (hasOwnRule && value === Infinity), key);
  if (typeof value !== 'string') return;
  if (!DISPLAY_TEXTS.has(key)) assert(!value.includes('\0') || key === 'TaskChunk.text', key);
  else if (isRestricted) assertPrintable(value);
}

// Checks every value of a message, and returns the number of values.
function checkMessage(type: Type, message: object, isRestricted: boolean, mark: Mark): number {
  let count = 0;
  for (const { name, repeated, map, resolvedType } of type.fieldsArray) {
    const content = (message as Record<string, unknown>)[name];
    const key = `${type.name}.${name}`;
    for (const value of repeated || map ? (Object.values(content as object) as unknown[]) : [content]) {
      count += 1;
      if (!value) continue;
      mark(key);
      if (resolvedType instanceof Type) count += checkMessage(resolvedType, value, isRestricted, mark);
      else checkScalar(key, value, isRestricted);
    }
  }
  return count;
}

export const fuzz: FuzzTarget = (data, mark) => {
  const input = new FuzzInput(data, WORDS);
  assert(bytesOf(textOf(data)).equals(data) && textOf(data).includes('\ufffd') === data.includes('\ufffd'));
  const { service, method } = input.pick(CALLS);
  const mode = input.byte();
  const direction = mode & 1 ? 'request' : 'response';
  const sender = mode & 2 ? 'other' : 'node';
  const [path, type] = [`/krg.${service}/${method}`, typeOf(`${service}/${method}`, direction)];
  const bytes = mode & 4 ? input.rest() : input.message(type);
  const decoded = decodeMessage(path, direction, bytes, sender);
  if ('problem' in decoded) {
    assert(decoded.problem.length < 500);
    return assertPrintable(decoded.problem);
  }
  const message = decoded.message as object;
  const count = checkMessage(type, message, sender === 'other', mark);
  if (count > 0) assert.match(scanMessage(type, bytes, count - 1) ?? '', /more than/);
  const relayed = packageDefinition[`krg.${service}`]?.[method]?.[`${direction}Serialize`](message);
  assert.deepEqual(Object.keys(decodeMessage(path, direction, relayed as Buffer, sender)), ['message']);
};
