// Shared code of the TypeScript fuzz targets: turns an input into values and into protobuf messages. The C
// targets use support.h. See docs/development/fuzzing.md.
import assert from 'node:assert/strict';
import { Enum, MapField, Type, types, Writer, type Field } from 'protobufjs/light';
import { decodeMessage } from '../../agent/cluster/rpc/gate';
import type { ClusterNode } from '../../agent/cluster/rpc/member-names';
import { protoSchema } from '../../proto';
import { alias, guestRange, localRange } from '../../proto/pid';

/**
 * Tells the fuzzer that the input has reached a state. Table-driven code needs marks, because its coverage
 * does not distinguish the entries of the table.
 */
export type Mark = (state: string) => void;

/** The function `fuzz` that each target exports. Any exception is a finding. */
export type FuzzTarget = (data: Buffer, mark: Mark) => void | Promise<void>;

/** The fuzzed code runs on node 1, and the input comes from node 2. */
export const FULL_NODE: ClusterNode = { id: 2, name: 'n2', address: 'n2', port: 7700 };
export const WORKER: ClusterNode = { ...FULL_NODE, isWorker: true };
export const ROOTLESS: ClusterNode = {
  ...FULL_NODE,
  owner: { uid: 1000, gid: 1000, userName: 'alice', groupName: 'users' },
};
/** A process of node 1 that runs on node 2, and that process's owner. */
export const GUEST = { pid: localRange(1).low, node: 2, uid: 1000, gid: 1000, treeRoot: 0, nmigs: 1 };

const NUMBERS = [
  ...[1, 2, 3].flatMap((node) => [localRange(node).low, guestRange(node).low, alias(node, 1)]),
  ...[255, 256, 1000, 65_535, 2 ** 20, 2 ** 30 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 53, -1, -(2 ** 30) + 2],
  ...[0.5, 1e300, Infinity, NaN],
];
const MAX_DEPTH = 8;

/** Reads values from an input. After the end of the input, all values are zero or empty. */
export class FuzzInput {
  private offset = 0;

  /** @param words texts that the target's parsers look for, and that mutations would rarely produce */
  constructor(
    private readonly data: Buffer,
    private readonly words: readonly string[] = [''],
  ) {}

  get isEmpty(): boolean {
    return this.offset >= this.data.length;
  }

  byte(): number {
    return this.data[this.offset++] ?? 0;
  }

  flag(): boolean {
    return this.byte() % 2 === 1;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.byte() % items.length] as Item;
  }

  /** Returns a small number, a PID, or a number at the limit of a type. */
  number(): number {
    const code = this.byte();
    return code < 128 ? code : (NUMBERS[code % NUMBERS.length] ?? 0);
  }

  /** Returns a sequence of literal pieces and words. The lowest bit of a piece's code announces another piece. */
  bytes(): Buffer {
    const pieces: Buffer[] = [];
    for (let code = 1; code % 2 === 1;) {
      code = this.byte();
      const word = this.words[((code >> 1) % 64) % this.words.length] ?? '';
      pieces.push(code < 128 ? this.take(code >> 1) : Buffer.from(word, 'latin1'));
    }
    return Buffer.concat(pieces);
  }

  text(): string {
    return this.bytes().toString('latin1');
  }

  /**
   * Like `text`, but occasionally repeats a piece until the text has nearly `maxLength` characters. A short
   * input can then reveal a parser that needs quadratic time.
   */
  longText(maxLength: number): string {
    if (this.byte() !== 0xa5) return this.text();
    const [head, piece, tail] = [this.text(), this.text() || ' ', this.text()];
    return head + piece.repeat(Math.max(0, maxLength - head.length - tail.length) / piece.length) + tail;
  }

  /** Calls `read` until the input has a zero byte in front of an item, or ends. */
  list<Item>(read: () => Item): Item[] {
    const items: Item[] = [];
    while (this.byte() !== 0) items.push(read());
    return items;
  }

  rest(): Buffer {
    return this.take(this.data.length);
  }

  /** Returns an encoded message of the given type. The values need not be valid. */
  message(type: Type, depth = 0): Buffer {
    const writer = Writer.create();
    for (let code; depth < MAX_DEPTH && type.fieldsArray.length > 0 && (code = this.byte()) !== 0;) {
      const field = type.fieldsArray[(code - 1) % type.fieldsArray.length] as Field;
      if (field instanceof MapField) {
        writer.uint32((field.id << 3) | 2).fork();
        this.writeValue(writer, { id: 1, type: field.keyType, resolvedType: null }, depth);
        this.writeValue(writer, { id: 2, type: field.type, resolvedType: field.resolvedType }, depth);
        writer.ldelim();
      } else this.writeValue(writer, field, depth);
    }
    return Buffer.from(writer.finish());
  }

  private writeValue(
    writer: Writer,
    field: Pick<Field, 'id' | 'type' | 'resolvedType'>,
    depth: number,
  ): void {
    const scalar = field.resolvedType instanceof Enum ? 'int32' : field.type;
    const wireType = (types.basic as Record<string, number | undefined>)[scalar] ?? 2;
    writer.uint32((field.id << 3) | wireType);
    if (field.resolvedType instanceof Type) writer.bytes(this.message(field.resolvedType, depth + 1));
    else if (wireType === 2) writer.bytes(this.bytes());
    else writer[scalar as 'uint32'](this.number());
  }

  private take(size: number): Buffer {
    return this.data.subarray(this.offset, (this.offset += size));
  }
}

export type Direction = 'request' | 'response';

/** Returns the message type of a call such as `Peer/Log`. */
export function typeOf(call: string, direction: Direction): Type {
  const [service = '', method = ''] = call.split('/');
  const definition = protoSchema.lookupService(service).methods[method];
  return (
    direction === 'request' ? definition?.resolvedRequestType : definition?.resolvedResponseType
  ) as Type;
}

/** Passes a message from the input through the gate. Returns undefined if the gate rejects the message. */
export function gatedMessage<Message>(
  input: FuzzInput,
  call: string,
  direction: Direction,
  sender: ClusterNode,
): Message | undefined {
  const decoded = decodeMessage(
    `/krg.${call}`,
    direction,
    input.message(typeOf(call, direction)),
    sender.owner === undefined ? 'node' : 'other',
  );
  return 'message' in decoded ? (decoded.message as Message) : undefined;
}

/** Returns undefined if `parse` throws an error whose text matches `expected`. Any other error is a finding. */
export function unlessRejected<Value>(expected: RegExp, parse: () => Value): Value | undefined {
  try {
    return parse();
  } catch (error) {
    if (error instanceof assert.AssertionError || !expected.test(String(error))) throw error;
    return undefined;
  }
}

/** Asserts that a text has no character that a terminal would interpret. */
export function assertPrintable(text: string): void {
  assert.doesNotMatch(text, /\p{Cc}/u);
}
