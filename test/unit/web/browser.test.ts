// How the browser is told of the address, which nobody else may read.
import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { hasDisplay, openBrowser } from '../../../web/browser';
import { allowedUids } from '../../../web/krgview';
import { eventually } from '../../helpers/eventually';

const ADDRESS = 'http://127.0.0.1:80/#secret';

test('the browser gets a private file, and no argument has the address', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-browser-'));
  const outputFile = join(directory, 'told');
  writeFileSync(
    join(directory, 'xdg-open'),
    `#!/bin/sh\nstat -c %a "$1" > ${outputFile}.new; cat "$1" >> ${outputFile}.new; mv ${outputFile}.new ${outputFile}\n`,
  );
  chmodSync(join(directory, 'xdg-open'), 0o755);
  const remove = openBrowser(ADDRESS, { PATH: `${directory}:/usr/bin:/bin`, XDG_RUNTIME_DIR: directory });
  await eventually(
    () => Promise.resolve(existsSync(outputFile)),
    (isPresent) => isPresent,
  );
  const text = readFileSync(outputFile, 'utf8');
  expect(text).toMatch(/^600\n/);
  expect(text).toContain(`url=${ADDRESS}"`);
  remove();
  rmSync(directory, { recursive: true });
});

test.each(['/nonexistent', ''])('a runtime directory %j keeps nobody from the page', (XDG_RUNTIME_DIR) => {
  const remove = openBrowser(ADDRESS, { PATH: '/nonexistent', XDG_RUNTIME_DIR });
  expect(readdirSync('.').filter((name) => name.startsWith('krgview-'))).toEqual([]);
  remove();
});

test.each([
  [{ DISPLAY: ':0' }, 1000, true],
  [{ WAYLAND_DISPLAY: 'wayland-0' }, 1000, true],
  [{}, 1000, false],
  [{ DISPLAY: ':0' }, 0, false],
])('with %j and uid %i there is a browser: %s', (environment, uid, isPresent) => {
  expect(hasDisplay(environment, uid)).toBe(isPresent);
});

test.each([
  [{}, 1000, [1000]],
  [{ SUDO_UID: '1000' }, 0, [0, 1000]],
  [{ SUDO_UID: '1000' }, 1001, [1001]],
  [{ SUDO_UID: 'anna' }, 0, [0]],
])('with %j and uid %i the browsers of %j may come in', (environment, uid, uids) => {
  expect(allowedUids(environment, uid)).toEqual(uids);
});
