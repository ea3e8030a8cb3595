// PIDs on a command line.
import { parsePid, parsePidList } from '../../../../cli/in-agent/arguments/pid-list';

test('PIDs are numbers the protocol can carry', () => {
  expect(parsePidList(['1,2 3', '2', '4294967295'])).toEqual({ ok: true, value: [1, 2, 3, 4_294_967_295] });
  for (const text of ['', '0', '-1', '1.5', '1e3', '0x10', '4294967296', ' 1'])
    expect(parsePid(text).ok).toBe(false);
});
