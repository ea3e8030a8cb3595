// What is said to CRIU's worker (`criu swrk`) and what it answers: criu_req and criu_resp of its
// images/rpc.proto, as far as they are used here.
import { Reader, Writer } from 'protobufjs/minimal';
import { bytesOf } from '../../../proto/byte-text';

export const CRIU_REQUEST = { dump: 1, restore: 2, singlePreDump: 13 } as const;
/** criu_cg_mode: CRIU is to leave cgroups alone. */
export const CGROUPS_IGNORED = 0;
/** criu_pre_dump_mode: memory is read when the processes run again. */
export const PRE_DUMP_MODE_READ = 2;
/** images_dir_fd: no descriptor of a directory. CRIU insists on the field and then takes images_dir. */
export const NO_DESCRIPTOR = { images_dir_fd: -1 };

const REQUEST = { type: 1, opts: 2 };
const RESPONSE = { type: 1, success: 2 };
const INHERIT = { key: 1, fd: 2 };

/** Fields of criu_opts by name. */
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

/** One descriptor of the worker, and which of the images it stands for. */
export interface Inherited {
  readonly key: string;
  readonly fd: number;
}

export type CriuOptions = Partial<Record<keyof typeof OPTIONS, Value>>;

/** A request with these options. Numbers may be negative, as in "no descriptor". */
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

/** What kind of request was answered, and whether it was done. Throws when these bytes are no answer. */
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
