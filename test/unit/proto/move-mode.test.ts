// The names of the ways to move.
import { parseWantedMode, WANTED_MODES } from '../../../proto';

test('every mode is read, and nothing means auto', () => {
  expect(WANTED_MODES.map((mode) => parseWantedMode(mode))).toEqual(
    WANTED_MODES.map((value) => ({ ok: true, value })),
  );
  expect(parseWantedMode('')).toEqual({ ok: true, value: 'auto' });
});

test.each(['Copy', 'live', ' auto'])('%j is refused', (text) => {
  expect(parseWantedMode(text)).toEqual({
    ok: false,
    error: {
      kind: 'bad-input',
      sentence: `"${text}" is no mode of moving; write auto, copy, postcopy or precopy`,
    },
  });
});
