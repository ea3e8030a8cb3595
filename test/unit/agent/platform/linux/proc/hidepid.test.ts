// Tests how the options `hidepid=` and `gid=` are read from the mount table.
import { parseHidepid } from '../../../../../../agent/platform/linux/proc/hidepid';

const mount = (path: string, options: string): string => `proc ${path} proc rw,relatime${options} 0 0\n`;

test.each([
  [mount('/proc', ''), false, 0],
  [mount('/proc', ',hidepid=noaccess'), true, 0],
  [mount('/proc', ',gid=27,hidepid=invisible'), true, 27],
  [mount('/proc', ',gid=27,hidepid=ptraceable'), true, undefined],
  [mount('/proc', '') + mount('/proc', ',hidepid=invisible'), true, 0],
  [mount('/proc', ',hidepid=invisible') + mount('/proc/sys', '') + mount('/srv/proc', ''), true, 0],
])('reads %j', (mounts, isHiding, exemptGid) => {
  expect(parseHidepid(mounts)).toEqual({ isHiding, exemptGid });
});
