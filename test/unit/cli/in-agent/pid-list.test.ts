// Tests the parsing of PIDs and PID lists on the command line.
import { parsePid, parsePidList } from '../../../../cli/in-agent/arguments/pid-list';

test('accepts only positive decimal integers that fit in 32 bits', () => {
  expect(parsePidList(['1,2 3', '2', '4294967295'])).toEqual({ ok: true, value: [1, 2, 3, 4_294_967_295] });
  for (const text of ['', '0', '-1', '1.5', '1e3', '0x10', '4294967296', ' 1'])
    expect(parsePid(text).ok).toBe(false);
});
