// The flags of open(2) that Node.js's `fs.constants` lacks, with their values on x86-64.

export const O_ACCMODE = 3;
export const O_CLOEXEC = 0o2000000;
export const O_PATH = 0o10000000;
