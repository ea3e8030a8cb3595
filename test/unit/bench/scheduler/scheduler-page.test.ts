// The page of the scheduler's figures when only the lab was measured anew.
import { replaceLabSection } from '../../../../bench/scheduler/publish';

const lab = { conditions: 'on a quiet machine', text: 'twelve loops', rows: [] };

test('the part of the lab is put in place of the one before, and nothing else is touched', () => {
  const page = replaceLabSection(
    '# Figures\n\n## Awk\n\na table\n\n## Lab measurements\n\nNot measured yet.\n',
    lab,
  );
  expect(page).toContain(
    '# Figures\n\n## Awk\n\na table\n\n## Lab measurements\n\non a quiet machine\n\ntwelve loops',
  );
  expect(page).not.toContain('Not measured yet');
  expect(replaceLabSection(page, lab)).toBe(page);
});
