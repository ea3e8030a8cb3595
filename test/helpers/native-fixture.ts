// Compiles a C fixture that calls krg's native code directly, by linking it with objects of the native build.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { NATIVE_DIRECTORY } from './cluster-port';

// Under scripts/test-sanitized, the objects need the sanitizers' runtime and krg's options for that runtime.
const SANITIZER_FLAGS = [
  '-fsanitize=address,undefined',
  '-static-libasan',
  '-static-libubsan',
  '-Wl,--wrap=setrlimit',
  join(NATIVE_DIRECTORY, 'test/sanitizer-reports.o'),
];

/**
 * Compiles test/fixtures/`name`.c into `directory`, and returns the program's path.
 *
 * @param objects paths below native/build/objects
 * @param flags further arguments for gcc, such as libraries
 */
export function compileWithNative(
  directory: string,
  name: string,
  objects: readonly string[] = [],
  flags: readonly string[] = [],
): string {
  const program = join(directory, name);
  const sources = [
    join(__dirname, `../fixtures/${name}.c`),
    ...objects.map((path) => join(NATIVE_DIRECTORY, 'objects', path)),
    ...(process.env['KRG_SANITIZED'] === undefined ? [] : SANITIZER_FLAGS),
  ];
  const includes = ['-I', join(NATIVE_DIRECTORY, '..'), '-I', NATIVE_DIRECTORY];
  execFileSync('gcc', ['-D_GNU_SOURCE', ...includes, '-o', program, ...sources, '-lseccomp', ...flags]);
  return program;
}
