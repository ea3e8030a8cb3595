// What a node says that is told to start another image.
import { whyNoImage } from '../../../../agent/evacuation/next-image';

const SUM = 'a'.repeat(64);

test('one with a disk starts none, and nobody has words of his own run by naming one', () => {
  expect(whyNoImage(`10.0.0.1:69 0.1.0-3e2832ee3c42 ${SUM}`, 'n2')?.sentence).toBe(
    'n2 does not run in memory',
  );
  const wrong = [`10.0.0.1:69 --help ${SUM}x`, `$(id):1 1 ${SUM}`, `h:1 1 ${SUM} more`, `h:1 1\n ${SUM}`, ''];
  for (const image of wrong) expect(whyNoImage(image, 'n2')?.kind).toBe('bad-input');
});
