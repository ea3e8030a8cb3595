// Tests updating the scheduler benchmark's page when only the lab measurements, not the simulations, were
// repeated.
import { replaceLabSection } from '../../../../bench/scheduler/publish';

const lab = { conditions: 'on a quiet machine', text: 'twelve loops', rows: [] };

test('replaces the lab section and leaves the rest of the page unchanged', () => {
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
