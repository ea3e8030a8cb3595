// A protobuf writer and reader for messages that contain file names. A file name can be in any encoding, so
// strings are written and read with the escapes of byte-text.ts.
import { BufferReader, BufferWriter, type Writer } from 'protobufjs/light';
import { bytesOf, isValidUtf8, textOf } from './byte-text';

export class NameWriter extends BufferWriter {
  override string(value: string): Writer {
    return isValidUtf8(value) ? super.string(value) : this.bytes(bytesOf(value));
  }
}

export class NameReader extends BufferReader {
  override string(): string {
    return textOf(this.bytes() as Buffer);
  }

  /** protobufjs reads the strings of proto3 with this method, which by default rejects invalid UTF-8. */
  override stringVerify(): string {
    return this.string();
  }
}
