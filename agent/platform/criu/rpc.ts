// Encodes requests for CRIU's RPC worker (`criu swrk`) and decodes the responses. Covers the parts of
// criu_req and criu_resp, from CRIU's images/rpc.proto, that krg uses.
import { Reader, Writer } from 'protobufjs/minimal';
import { bytesOf } from '../../../proto/byte-text';

export const CRIU_REQUEST = { dump: 1, restore: 2, singlePreDump: 13 } as const;
/** The criu_cg_mode value that makes CRIU ignore cgroups. */
export const CGROUPS_IGNORED = 0;
/** The criu_pre_dump_mode value that makes CRIU read memory after the processes have resumed. */
export const PRE_DUMP_MODE_READ = 2;
/** CRIU requires the field `images_dir_fd`. With the value -1, CRIU uses the path in `images_dir` instead. */
export const NO_DESCRIPTOR = { images_dir_fd: -1 };

const REQUEST = { type: 1, opts: 2 };
const RESPONSE = { type: 1, success: 2 };
const INHERIT = { key: 1, fd: 2 };

/** The field numbers of criu_opts. */
const OPTIONS = {
  images_dir_fd: 1,
  pid: 2,
  leave_running: 3,
  shell_job: 7,
  file_locks: 8,
  log_level: 9,
  log_file: 10,
  notify_scripts: 12,
  parent_img: 14,
  track_mem: 15,
  rst_sibling: 26,
  inherit_fd: 27,
  manage_cgroups_mode: 34,
  ghost_limit: 35,
  external: 37,
  freeze_cgroup: 44,
  timeout: 45,
  tcp_skip_in_flight: 46,
  lazy_pages: 48,
  tcp_close: 52,
  pre_dump_mode: 61,
  skip_file_rwx_check: 66,
  unprivileged: 67,
  images_dir: 68,
} as const;

type Value = number | boolean | string | readonly string[] | readonly Inherited[];

/** An `inherit_fd` entry: the worker's descriptor `fd` replaces the file that the images call `key`. */
export interface Inherited {
  readonly key: string;
  readonly fd: number;
}

export type CriuOptions = Partial<Record<keyof typeof OPTIONS, Value>>;

/** Encodes a criu_req. Numeric options are encoded as int32 and may be negative. */
export function encodeCriuRequest(type: number, options: CriuOptions): Buffer {
  const fields = Writer.create();
  for (const [name, number] of Object.entries(OPTIONS))
    writeField(fields, number, options[name as keyof typeof OPTIONS]);
  const request = Writer.create()
    .uint32(tag(REQUEST.type, 0))
    .int32(type)
    .uint32(tag(REQUEST.opts, 2))
    .bytes(fields.finish());
  return Buffer.from(request.finish());
}

function tag(number: number, wire: 0 | 2): number {
  return (number << 3) | wire;
}

function writeField(writer: Writer, number: number, value: Value | undefined): void {
  if (typeof value === 'number') writer.uint32(tag(number, 0)).int32(value);
  else if (typeof value === 'boolean') writer.uint32(tag(number, 0)).bool(value);
  else if (typeof value === 'string') writer.uint32(tag(number, 2)).bytes(bytesOf(value));
  else
    for (const item of value ?? [])
      writer.uint32(tag(number, 2)).bytes(typeof item === 'string' ? bytesOf(item) : encodeInherited(item));
}

function encodeInherited({ key, fd }: Inherited): Uint8Array {
  return Writer.create()
    .uint32(tag(INHERIT.key, 2))
    .bytes(bytesOf(key))
    .uint32(tag(INHERIT.fd, 0))
    .int32(fd)
    .finish();
}

/**
 * Decodes the request type and the success flag of a criu_resp. Throws if the bytes are not valid protobuf.
 */
export function decodeCriuResponse(message: Buffer): { type: number; success: boolean } {
  const reader = Reader.create(message);
  const response = { type: 0, success: false };
  while (reader.pos < reader.len) {
    const field = reader.uint32();
    if (field === tag(RESPONSE.type, 0)) response.type = reader.int32();
    else if (field === tag(RESPONSE.success, 0)) response.success = reader.bool();
    else reader.skipType(field & 7);
  }
  return response;
}
