// Tests that another user cannot put code into a task with files in a shared ancestor of the task's directory.
import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs';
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

test("bundles another user's file in the project, but none that a planted tsconfig.json selects", async () => {
  chmodSync(scratch.path, 0o1777);
  mkdirSync(join(scratch.path, 'project'));
  const entry = write('project/main.js', 'require("./part.js")', 0);
  write('project/part.js', 'console.log("colleague")', ATTACKER);
  expect(String((await bundleTask(entry)).code)).toContain('colleague');
  const paths = { '*': [write('planted.js', 'console.log("planted")', ATTACKER)] };
  write('tsconfig.json', JSON.stringify({ compilerOptions: { paths } }), ATTACKER);
  await expect(bundleTask(entry).then(({ name }) => name)).rejects.toThrow(
    'planted.js belongs to another user',
  );
});
