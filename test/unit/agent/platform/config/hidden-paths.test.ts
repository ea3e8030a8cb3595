// Tests the syntax of the entries of `sandbox.hidden`.
import * as v from 'valibot';
import { escapeWildcards, hiddenPathSchema } from '../../../../../agent/platform/config/hidden-paths';

test.each(['~/*.pem', '/home/*/.aws', '~/key?', '~/key[12]', '~/.{aws,kube}', '~/a\\*b*'])(
  'refuses the pattern %s, and reads its escaped form as a literal path',
  (entry) => {
    expect(v.safeParse(hiddenPathSchema, entry).issues?.[0].message).toContain('without wildcards');
    expect(v.parse(hiddenPathSchema, escapeWildcards(entry))).toBe(entry);
  },
);
