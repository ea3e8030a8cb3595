// What a node says that is told to start another image.
import { checkBootImage } from '../../../../../agent/scheduling/drain/kexec-image';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const CHECKSUM = 'a'.repeat(64);

test('one with a disk starts none, and nobody has words of his own run by naming one', () => {
  expect(checkBootImage(`10.0.0.1:69 0.1.0-3e2832ee3c42 ${CHECKSUM}`, 'n2')).toEqual(
    refusalLike('not-booted-from-image', 'n2'),
  );
  const invalidImages = [
    `10.0.0.1:69 --help ${CHECKSUM}x`,
    `$(id):1 1 ${CHECKSUM}`,
    `h:1 1 ${CHECKSUM} more`,
    `h:1 1\n ${CHECKSUM}`,
    '',
  ];
  for (const image of invalidImages)
    expect(checkBootImage(image, 'n2')).toEqual(
      refusalLike('invalid-boot-image-spec', JSON.stringify(image)),
    );
});
