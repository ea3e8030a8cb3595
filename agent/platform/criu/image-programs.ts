// Marks the executables in CRIU's images before a restore. CRIU opens a process's executable like any other
// file, but the home node's file server must recognize that open in order to deny writes to the file. See
// native/sandbox/homefs/home/busy-programs.h.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { changeEntries, changeField, changeImage, numberIn, readImage, withFields } from './image-format';
import { NumberSet } from '../../../proto/number-set';

const MEMORY_IMAGE = /^mm-\d+\.img$/;
const ENTRY_OFFSET = 12;
const MM_EXECUTABLE = 12; // mm_entry of CRIU's images/mm.proto
const FILE_REG = 3; // file_entry of images/fdinfo.proto
const REG = { id: 1, flags: 2 } as const; // reg_file_entry of images/regfile.proto
// OPEN_RESTORED_PROGRAM of native/sandbox/homefs/common/protocol.h. The flag has no effect on a regular file.
const O_ASYNC = 0o20000;

/** Makes CRIU open the executable of each process with O_ASYNC. */
export function markPrograms(directory: string): void {
  const programs = new NumberSet(
    readdirSync(directory)
      .filter((name) => MEMORY_IMAGE.test(name))
      .map((name) => numberIn(readImage(join(directory, name)).subarray(ENTRY_OFFSET), MM_EXECUTABLE)),
  );
  const mark = (file: Buffer): Buffer =>
    programs.has(numberIn(file, REG.id))
      ? withFields(file, new Map([[REG.flags, (numberIn(file, REG.flags) ?? 0) | O_ASYNC]]))
      : file;
  changeImage(directory, 'files.img', (image) =>
    changeEntries(image, (entry) => changeField(entry, FILE_REG, mark)),
  );
}
