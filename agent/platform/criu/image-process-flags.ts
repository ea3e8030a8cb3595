// Carries a process's personality (setarch) and machine check policy (PR_MCE_KILL) through CRIU's images, which
// restore neither. Both travel in the unused bits of the umask, where krg-ctty.so finds them; see
// native/migration/preload/process-flags.c for the layout.
import { readLockedFile } from '../linux/proc/exec-locked-entries';
import { readStat } from '../linux/proc/proc';
import { changeEntries, changeImage, numberIn, withFields } from './image-format';

const UMASK = 3; // fs_entry in CRIU's images/fs.proto
const DOMAIN_SHIFT = 9;
const DOMAIN_MASK = 0xff;
const PERSONALITY_FLAGS = 0x0ffe_0000;
const HAS_MCE_POLICY = 1 << 28;
const IS_MCE_EARLY = 1 << 29;
// Flags in /proc/PID/stat, from the kernel's include/linux/sched.h.
const PF_MCE_PROCESS = 0x80;
const PF_MCE_EARLY = 0x0800_0000;

/** Returns the bits to add to the umask of a frozen process, or 0 if the process has the default settings. */
export function readProcessFlags(outerPid: number): number {
  const text = readLockedFile(outerPid, 'personality');
  const personality = Number.parseInt(text ?? '0', 16);
  const { flags = 0 } = readStat(outerPid) ?? {};
  return (
    (personality & PERSONALITY_FLAGS) |
    ((personality & DOMAIN_MASK) << DOMAIN_SHIFT) |
    ((flags & PF_MCE_PROCESS) === 0 ? 0 : HAS_MCE_POLICY) |
    ((flags & PF_MCE_EARLY) === 0 ? 0 : IS_MCE_EARLY)
  );
}

/** Adds the result of `readProcessFlags` to the images. `pid` is the PID in CRIU's PID namespace. */
export function setProcessFlags(directory: string, pid: number, flags: number): void {
  if (flags === 0) return;
  changeImage(directory, `fs-${pid}.img`, (image) =>
    changeEntries(image, (entry) =>
      withFields(entry, new Map([[UMASK, (numberIn(entry, UMASK) ?? 0) | flags]])),
    ),
  );
}
