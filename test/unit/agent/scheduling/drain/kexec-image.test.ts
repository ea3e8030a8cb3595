// Tests how a node validates a request to boot a new system image with kexec (`krgadm netboot update`).
import { checkBootImage } from '../../../../../agent/scheduling/drain/kexec-image';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const CHECKSUM = `${'a'.repeat(64)} 8000000 300000000`; // with the sizes of the two files

test('refuses on a node that is not diskless, and rejects command injection in the image specification', () => {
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
