// Tests how krgview opens a browser. The URL contains a secret token, which other users must not be able to
// read.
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

test('passes the URL to the browser in a private file instead of an argument', async () => {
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

test.each(['/nonexistent', ''])('tolerates the unusable runtime directory %j', (XDG_RUNTIME_DIR) => {
  const remove = openBrowser(ADDRESS, { PATH: '/nonexistent', XDG_RUNTIME_DIR });
  expect(readdirSync('.').filter((name) => name.startsWith('krgview-'))).toEqual([]);
  remove();
});

test.each([
  [{ DISPLAY: ':0' }, 1000, true],
  [{ WAYLAND_DISPLAY: 'wayland-0' }, 1000, true],
  [{}, 1000, false],
  [{ DISPLAY: ':0' }, 0, false],
])('with the environment %j and UID %i, can open a browser: %s', (environment, uid, isPresent) => {
  expect(hasDisplay(environment, uid)).toBe(isPresent);
});

test.each([
  [{}, 1000, [1000]],
  [{ SUDO_UID: '1000' }, 0, [0, 1000]],
  [{ SUDO_UID: '1000' }, 1001, [1001]],
  [{ SUDO_UID: 'anna' }, 0, [0]],
])('with the environment %j and UID %i, admits the UIDs %j', (environment, uid, uids) => {
  expect(allowedUids(environment, uid)).toEqual(uids);
});
