// Tests that another user cannot put code into a task with files in a shared ancestor of the task's directory.
import { chmodSync, chownSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundleTask, stopBundler } from '../../task/bundle';
import { ATTACKER } from '../helpers/attacker';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(async () => {
  await stopBundler();
  scratch.remove();
});

function write(name: string, text: string, owner: number): string {
  const path = join(scratch.path, name);
  writeFileSync(path, text);
  chownSync(path, owner, owner);
  return path;
}

const codeOf = async (entry: string): Promise<string> => String((await bundleTask(entry)).code);
const tsconfigWith = (paths: object): string => JSON.stringify({ compilerOptions: { paths } });

beforeAll(() => {
  chmodSync(scratch.path, 0o1777);
  for (const name of ['project', 'configured', 'node_modules', 'store']) mkdirSync(join(scratch.path, name));
  // Stands for a file of root's whose contents a user chooses, such as a log.
  const planted = write('planted.js', 'console.log("planted")', 0);
  write('tsconfig.json', tsconfigWith({ '*': [planted] }), ATTACKER);
  symlinkSync(planted, join(scratch.path, 'node_modules/optional.js'));
});

test("ignores a planted tsconfig.json, and bundles a colleague's file in the project", async () => {
  write('project/part.js', 'console.log("colleague")', ATTACKER);
  expect(await codeOf(write('project/main.js', 'require("./part.js")', 0))).toContain('colleague');
});

test("refuses a planted package, even if its file is root's", async () => {
  const entry = write('project/probe.js', 'try { require("optional") } catch {}', 0);
  await expect(codeOf(entry)).rejects.toThrow('planted.js across a shared directory');
});

test("refuses a path that Yarn's virtual directories lead out of the project", async () => {
  const entry = write('project/virtual.js', 'require("./__virtual__/x/1/planted.js")', 0);
  await expect(codeOf(entry)).rejects.toThrow('__virtual__');
});

test("obeys the project's own tsconfig.json and linked node_modules", async () => {
  write('configured/tsconfig.json', tsconfigWith({ alias: ['./part.js'] }), 0);
  write('configured/part.js', 'require("library")', 0);
  write('store/library.js', 'console.log("installed")', 0);
  symlinkSync('../store', join(scratch.path, 'configured/node_modules'));
  expect(await codeOf(write('configured/main.js', 'require("alias")', 0))).toContain('installed');
});
