// Tests the verification of a backup of the certificate authority.
import { decodeBackup, encodeBackup } from '../../../../../agent/cluster/membership/authority-backup';
import { createAuthority } from '../../../../../agent/cluster/rpc/certificates';

test('accepts an intact backup or key of this cluster, and nothing else', async () => {
  const [ours, theirs] = [await createAuthority('a', new Date()), await createAuthority('a', new Date())];
  const backup = {
    createdMs: 12_345,
    keyPem: ours.keyPem,
    roster: {
      certificates: [],
      removals: [{ node: 2, tenure: 0, removedMs: 1, signature: Buffer.from('s') }],
    },
    machines: [{ id: 3, machine: 'uuid mac', tenure: 7 }],
    remembered: [],
  };
  const file = encodeBackup(backup).toString();
  const decode = (text: string, caPem = ours.certPem): object => decodeBackup(Buffer.from(text), caPem);
  expect(decode(file)).toEqual({ ok: true, value: backup });
  expect(decode(ours.keyPem)).toMatchObject({ ok: true, value: { keyPem: ours.keyPem } });
  expect(decode(file, theirs.certPem)).toMatchObject({ error: { code: 'ca-backup-foreign' } });
  for (const damaged of ['', 'null', file.slice(0, -9), file.replace('12345', '12346'), ours.certPem])
    expect(decode(damaged)).toMatchObject({ error: { code: 'ca-backup-damaged' } });
});
