// Generic validation of incoming protobuf messages, applied whoever the sender is. Rejects non-finite
// numbers, impossible PIDs and node IDs, and oversized strings and lists. The checks are derived from the
// message definitions, so later messages are covered too. PIDs and node IDs are recognized by field name.
import definitions from './generated/krg.json';
import { MAX_NODE, DISPLAY_PID_LIMIT } from './pid';

interface Field {
  readonly type: string;
  readonly rule?: string;
  /** Set only for map fields. */
  readonly keyType?: string;
}

type Message = Readonly<Record<string, unknown>>;
/** Returns the reason why a value is invalid, or undefined if the value is valid. */
type Validator = (value: unknown) => string | undefined;

// The kernel's limit for one program argument, the longest kind of string expected in a message.
const MAX_TEXT_LENGTH = 131_072;
const MAX_ENTRIES = 65_536; // the largest number of PIDs per node
const PID_FIELDS = /^(pid|ppid|tid|pids|tids|group|session|detached|removedPids)$/;
const NODE_FIELDS = /^(node|source|target|from|by)$/;
/** The fields in which infinity is valid and means "no limit". */
const INFINITY_ALLOWED = new Set(['limitRunnable']);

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

function validatorsFor(type: string): readonly (readonly [string, Validator])[] {
  const cached = validatorCache.get(type);
  if (cached !== undefined) return cached;
  const validators = Object.entries(types[type]?.fields ?? {}).flatMap(([name, field]) => {
    const validate = fieldValidator(name, field);
    const wrap = field.keyType === undefined ? (field.rule === 'repeated' ? eachElement : single) : eachEntry;
    return validate === undefined ? [] : [[name, wrap(validate)] as const];
  });
  validatorCache.set(type, validators);
  return validators;
}

// Byte fields are limited only by the message size. 64-bit fields are not checked, because inode numbers use
// all 64 bits.
function fieldValidator(name: string, { type }: Field): Validator | undefined {
  if (type === 'string') return validateText;
  if (type === 'double') return numberValidator(name);
  if (type === 'uint32' && PID_FIELDS.test(name))
    return (value) => (Number(value) < DISPLAY_PID_LIMIT ? undefined : 'is not a valid PID');
  if (type === 'uint32' && NODE_FIELDS.test(name))
    return (value) => (Number(value) <= MAX_NODE ? undefined : 'is not a valid node ID');
  return types[type] === undefined ? undefined : (value) => validateNested(type, value);
}

function numberValidator(name: string): Validator {
  if (name === 'migrationId')
    return (value) =>
      Number.isSafeInteger(value) && Number(value) >= 0 ? undefined : 'is not a valid migration ID';
  return (value) =>
    Number.isFinite(value) || (value === Infinity && INFINITY_ALLOWED.has(name))
      ? undefined
      : 'is not a finite number';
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

const single = (validate: Validator): Validator => validate;

function eachEntry(validate: Validator): Validator {
  const validateEntries = eachElement(
    (entry) => validateText((entry as readonly unknown[])[0]) ?? validate((entry as readonly unknown[])[1]),
  );
  return (value) => validateEntries(Object.entries(value as object));
}

function eachElement(validate: Validator): Validator {
  return (value) => {
    const entries = value as readonly unknown[];
    if (entries.length > MAX_ENTRIES) return 'has too many entries';
    for (const entry of entries) {
      const problem = validate(entry);
      if (problem !== undefined) return problem;
    }
    return undefined;
  };
}
