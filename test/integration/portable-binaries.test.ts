// Tests that krg's binaries suit other distributions. In particular, the libraries that krg preloads must also
// intercept a CRIU built with _FORTIFY_SOURCE, the default of Ubuntu's compiler.
import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const BUILD = join(__dirname, '../../native/build');
const BUILT_FILES = readdirSync(BUILD)
  .filter((name) => name.startsWith('krg'))
  .map((name) => join(BUILD, name));
const PROGRAMS = BUILT_FILES.filter((file) => !/\.(so|node)$/.test(file));
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

function exportedSymbols(library: string): string[] {
  const listing = execFileSync('nm', ['-D', '--defined-only', '--format=posix', library], {
    encoding: 'utf8',
  });
  return listing.split('\n').map((line) => line.replace(/[@ ].*/, ''));
}

test('a package is refused for libraries and symbols that Ubuntu 22.04 lacks', () => {
  const library = join(scratch.path, 'new.so');
  execFileSync('gcc', ['-shared', '-fPIC', '-xc', '-o', library, '-', '-lresolv'], {
    input:
      'void __isoc23_strtol(void), inet_net_pton(void); void f(void) { __isoc23_strtol(); inet_net_pton(); }',
  });
  const script = '. scripts/lib/criu.sh; . scripts/lib/elf-needs.sh; unportable_needs "$@"';
  const needsOf = (...paths: string[]): string =>
    execFileSync('bash', ['-c', script, 'bash', ...paths], {
      cwd: join(__dirname, '../..'),
      encoding: 'utf8',
    }).trim();
  expect(needsOf(library)).toMatch(/^GLIBC_2\.38 libresolv\.so\.\d+$/);
  expect(needsOf(...BUILT_FILES)).toBe('');
});

test('only the programs that run in place of or with user processes are static', () => {
  const isStatic = (file: string): boolean => !execFileSync('readelf', ['-l', file]).includes('INTERP');
  const programs = PROGRAMS.filter(isStatic);
  const expected = process.env['KRG_SANITIZED'] === undefined ? ['krg-deputy'] : [];
  expect(programs.map((file) => basename(file))).toEqual([...expected, 'krg-parent', 'krgrun']);
});

/** Returns the names of the programs for which the output of readelf(1) matches. */
function programsWith(option: string, pattern: RegExp): string[] {
  return PROGRAMS.filter((file) =>
    pattern.test(execFileSync('readelf', ['--wide', option, file], { encoding: 'utf8', maxBuffer: 1 << 24 })),
  ).map((file) => basename(file));
}

test.each([
  ['is position-independent', '--dynamic', /FLAGS_1.* PIE\b/],
  ['is built with _FORTIFY_SOURCE', '--syms', / __\w+_chk\b/],
  ['keeps its debug symbols', '--sections', / \.debug_info /],
])('every program %s', (_title, option, pattern) => {
  expect(programsWith(option, pattern)).toEqual(PROGRAMS.map((file) => basename(file)));
});

test('every program that uses OpenSSL links it dynamically', () => {
  const users = programsWith('--syms', / SSL_\w+/);
  expect(users).toContain('krg-homefs');
  expect(programsWith('--dynamic', /NEEDED.*\[libssl\.so/)).toEqual(users);
});

describe.each(['krg-skip.so', 'krg-ctty.so'])('%s', (name) => {
  const library = join(__dirname, '../../native/build', name);

  test("defines the C library's checking variant of each function that it wraps", () => {
    const libc = execFileSync('gcc', ['-print-file-name=libc.so.6'], { encoding: 'utf8' }).trim();
    const wrapped = exportedSymbols(library);
    const variants = exportedSymbols(libc).filter((symbol) =>
      wrapped.includes(/^__(\w+)_(chk|2)$/.exec(symbol)?.[1] ?? 'none'),
    );
    expect(variants).toContain('__recv_chk');
    expect(wrapped).toEqual(expect.arrayContaining(variants));
  });

  test('enters the sandbox in a fortified call of recv', () => {
    const program = join(scratch.path, 'receive');
    execFileSync('gcc', ['-O2', '-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=2', '-xc', '-o', program, '-'], {
      input: '#include <sys/socket.h>\nint main(int n) { char bytes[8]; return recv(0, bytes, n, 0); }',
    });
    expect(execFileSync('nm', ['-D', program], { encoding: 'utf8' })).toContain('__recv_chk');
    const env = { LD_PRELOAD: library, KRG_SANDBOX: '0,0,0,0' };
    expect(spawnSync(program, { env, encoding: 'utf8' }).stderr).toContain('cannot enter the sandbox');
  });
});
