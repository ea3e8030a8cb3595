// Validation of decoded protobuf messages, applied whoever the sender is. Each field has a rule: the one in
// field-rules.ts, or else a default that is derived from the field's type and name. The defaults reject
// non-finite numbers, impossible PIDs and node IDs, and oversized strings and lists, so that a new field is
// covered too.
import { detachedBytes, detachedPrefix } from './detach';
import { DISPLAY_TEXTS, FIELD_RULES, LIST_LENGTHS, type Validator } from './field-rules';
import definitions from './generated/krg.json';
import { MAX_NODE, DISPLAY_PID_LIMIT } from './pid';
import { printable } from './printable';

interface Field {
  readonly type: string;
  readonly rule?: string;
  /** Set only for map fields. */
  readonly keyType?: string;
}

type Message = Readonly<Record<string, unknown>>;
type Sanitizer = (value: unknown) => unknown;

// The kernel's limit for one program argument, the longest kind of string expected in a message.
const MAX_TEXT_LENGTH = 131_072;
const MAX_ENTRIES = 65_536; // the largest number of PIDs per node
const MAX_DISPLAY_LENGTH = 4096;
const MAX_MAGNITUDE = 2 ** 64; // keeps sums and products of received numbers finite
const PID_FIELDS = /^(pids?|ppid|tids?|group|session|detached|treeRoot)$|[a-z]Pids?$/;
const NODE_FIELDS = /^(node|source|target|from|by|home|allow|deny|removedNodes)$/;

const types = definitions.nested.krg.nested as unknown as Readonly<
  Record<
    string,
    {
      readonly fields?: Readonly<Record<string, Field>>;
      readonly methods?: Readonly<Record<string, { readonly requestType: string }>>;
    }
  >
>;
const validatorCache = new Map<string, readonly (readonly [string, Validator])[]>();
const sanitizerCache = new Map<string, readonly (readonly [string, Sanitizer])[]>();

/** Returns the name of the request message type for each method of a service. */
export function requestTypes(service: string): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(types[service]?.methods ?? {}).map(([method, { requestType }]) => [method, requestType]),
  );
}

/**
 * Validates a decoded message of the given type. Takes about a microsecond for a short message.
 *
 * @returns a description of the problem that names the field, or undefined if the message is valid
 */
export function validateMessage(type: string, message: unknown): string | undefined {
  for (const [name, validate] of validatorsFor(type)) {
    const value = (message as Message)[name];
    const problem = value === undefined ? undefined : validate(value);
    if (problem !== undefined) return problem.startsWith('.') ? `${name}${problem}` : `${name} ${problem}`;
  }
  return undefined;
}

/**
 * Truncates the display texts (see field-rules.ts) of a decoded message, and replaces their control
 * characters. Detaches short `bytes` fields from the wire format (see detach.ts). Modifies the message.
 */
export function sanitizeMessage(type: string, message: unknown): void {
  const values = message as Record<string, unknown>;
  for (const [name, sanitize] of sanitizersFor(type)) {
    const value = values[name] ?? undefined;
    if (value !== undefined) values[name] = Array.isArray(value) ? value.map(sanitize) : sanitize(value);
  }
}

function sanitizeText(text: string): string {
  return printable(text.length > MAX_DISPLAY_LENGTH ? detachedPrefix(text, MAX_DISPLAY_LENGTH) : text);
}

function sanitizersFor(type: string): readonly (readonly [string, Sanitizer])[] {
  const cached = sanitizerCache.get(type);
  if (cached !== undefined) return cached;
  const sanitizers = Object.entries(types[type]?.fields ?? {}).flatMap(
    ([name, field]): [string, Sanitizer][] => {
      if (DISPLAY_TEXTS.has(`${type}.${name}`)) return [[name, (text) => sanitizeText(String(text))]];
      if (field.type === 'bytes' && field.keyType === undefined)
        return [[name, (bytes) => detachedBytes(bytes as Buffer)]];
      const sanitizeNested: Sanitizer = (nested) => {
        sanitizeMessage(field.type, nested);
        return nested;
      };
      return types[field.type] === undefined || field.keyType !== undefined ? [] : [[name, sanitizeNested]];
    },
  );
  sanitizerCache.set(type, sanitizers);
  return sanitizers;
}

function validatorsFor(type: string): readonly (readonly [string, Validator])[] {
  const cached = validatorCache.get(type);
  if (cached !== undefined) return cached;
  const validators = Object.entries(types[type]?.fields ?? {}).flatMap(([name, field]) => {
    const key = `${type}.${name}`;
    const validate = DISPLAY_TEXTS.has(key) ? undefined : (FIELD_RULES[key] ?? defaultRule(name, field));
    if (field.keyType !== undefined) return [[name, eachEntry(validate ?? acceptAny)] as const];
    if (field.rule === 'repeated')
      return [[name, eachElement(validate ?? acceptAny, LIST_LENGTHS[key])] as const];
    return validate === undefined ? [] : [[name, validate] as const];
  });
  validatorCache.set(type, validators);
  return validators;
}

// Byte fields are limited only by the message size. 64-bit fields are not checked, because inode numbers use
// all 64 bits.
function defaultRule(name: string, { type }: Field): Validator | undefined {
  if (type === 'string') return validateText;
  if (type === 'double' || type === 'float') return validateNumber;
  if (type === 'uint32' && PID_FIELDS.test(name))
    return (value) => (Number(value) < DISPLAY_PID_LIMIT ? undefined : 'is not a valid PID');
  if (type === 'uint32' && NODE_FIELDS.test(name))
    return (value) => (Number(value) <= MAX_NODE ? undefined : 'is not a valid node ID');
  return types[type] === undefined ? undefined : (value) => validateNested(type, value);
}

function validateNumber(value: unknown): string | undefined {
  if (!Number.isFinite(value)) return 'is not a finite number';
  return Math.abs(Number(value)) <= MAX_MAGNITUDE ? undefined : 'is too large';
}

function validateNested(type: string, value: unknown): string | undefined {
  const problem = value === null ? undefined : validateMessage(type, value);
  return problem === undefined ? undefined : `.${problem}`;
}

function validateText(value: unknown): string | undefined {
  const text = String(value);
  if (text.length > MAX_TEXT_LENGTH) return 'is too long';
  // A lone surrogate that is not an escaped byte could not be encoded in a reply (see byte-text.ts).
  if (/[\ud800-\udc7f\udd00-\udfff]/u.test(text)) return 'is not valid Unicode';
  return text.includes('\0') ? 'contains a NUL character' : undefined;
}

const acceptAny: Validator = () => undefined;

function eachEntry(validate: Validator): Validator {
  const validateEntries = eachElement(
    (entry) => validateText((entry as readonly unknown[])[0]) ?? validate((entry as readonly unknown[])[1]),
  );
  return (value) => validateEntries(Object.entries(value as object));
}

function eachElement(validate: Validator, maxEntries = MAX_ENTRIES): Validator {
  return (value) => {
    const entries = value as readonly unknown[];
    if (entries.length > maxEntries) return 'has too many entries';
    for (const entry of entries) {
      const problem = validate(entry);
      if (problem !== undefined) return problem;
    }
    return undefined;
  };
}
