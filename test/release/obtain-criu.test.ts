// Tests how the setup obtains CRIU on other distributions. Each run gets another /etc/os-release, and apt
// reads a real, signed archive on the local disk that is labelled like Ubuntu's. The archive's CRIU is a
// small program that only prints its version.
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const INSTALL_CRIU = join(__dirname, '../../scripts/install-criu');
const UBUNTU = 'ID=ubuntu\nID_LIKE=debian\n';
const ROCKY = 'ID=rocky\nID_LIKE="rhel centos fedora"\n';
const scratch = scratchDirectory();
const MIRROR = `file:${scratch.path}/archive`;
const NOBLE_SOURCES = `deb [signed-by=/usr/share/keyrings/ubuntu-archive-keyring.gpg] ${MIRROR} noble main\n`;

// The C library has the layout from before the /usr merge, and CRIU has the current layout.
const BUILD_ARCHIVE = `
export GNUPGHOME=$PWD/gnupg; mkdir -m 700 gnupg; mkdir -p keyrings archive/pool
trap 'gpgconf --kill gpg-agent' EXIT
gpg --batch --passphrase '' --quick-generate-key archive ed25519 sign never
gpg --export >keyrings/ubuntu-archive-keyring.gpg
: >empty.gpg
pack() {
  mkdir "$1_$2/DEBIAN"
  printf 'Package: %s\\nVersion: %s\\nArchitecture: amd64\\nMaintainer: test\\nDescription: test\\n%b' "$@" >"$1_$2/DEBIAN/control"
  dpkg-deb -Znone -b "$1_$2" "archive/pool/$1_$2.deb"
}
for version in 4.1.1-1 4.2-1ubuntu2 4.3~rc1-1; do
  mkdir -p criu_$version/usr/sbin
  echo "int puts(const char *); int main(void) { puts(\\"Version: \${version%%[-~]*}\\"); }" | gcc -xc -o criu_$version/usr/sbin/criu -
  pack criu $version 'Depends: libc6\\n'
done
mkdir -p libc6_9/lib/x86_64-linux-gnu
cp $(ldd criu_4.1.1-1/usr/sbin/criu | grep -o '/[^ ]*') libc6_9/lib/x86_64-linux-gnu/
pack libc6 9 ''
cd archive
list() { for each; do
  dpkg-deb -f pool/$each.deb
  printf 'Filename: pool/%s.deb\\nSize: %s\\nSHA256: %s\\n\\n' $each $(stat -c %s pool/$each.deb) $(sha256sum <pool/$each.deb | cut -c 1-64)
done; }
publish() {
  suite=$1; shift
  mkdir -p dists/$suite/main/binary-amd64 dists/$suite/universe/binary-amd64
  list libc6_9 >dists/$suite/main/binary-amd64/Packages
  list "$@" >dists/$suite/universe/binary-amd64/Packages
  (cd dists/$suite
  { printf 'Origin: Ubuntu\\nLabel: Ubuntu\\nSuite: %s\\nDate: %s\\nArchitectures: amd64\\nComponents: main universe\\nSHA256:\\n' $suite "$(date -Ru)"
    for index in */*/Packages; do echo " $(sha256sum <$index | cut -c 1-64) $(stat -c %s $index) $index"; done
  } | gpg --batch --clearsign >InRelease)
}
publish noble
publish questing criu_4.1.1-1
publish resolute criu_4.1.1-1 criu_4.2-1ubuntu2
publish resolute-updates criu_4.3~rc1-1
`;

beforeAll(() => {
  chmodSync(scratch.path, 0o755);
  execFileSync('bash', ['-ec', BUILD_ARCHIVE], { cwd: scratch.path, stdio: 'pipe' });
}, 60_000);
afterAll(() => scratch.remove());

interface Machine {
  readonly osRelease?: string;
  readonly sources?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Shell commands to run first. */
  readonly prologue?: string;
}

// Runs scripts/install-criu on an imitated machine, whose /etc is read-only. Returns the outcome, with the
// version of the installed CRIU or an empty string.
function installCriu({ osRelease = UBUNTU, sources = NOBLE_SOURCES, env = {}, prologue = '' }: Machine): {
  status: number | null;
  stderr: string;
  version: string;
} {
  const home = mkdtempSync(join(scratch.path, 'machine-'));
  chmodSync(home, 0o755);
  mkdirSync(join(home, 'lists/partial'), { recursive: true });
  writeFileSync(join(home, 'os-release'), osRelease);
  writeFileSync(join(home, 'sources.list'), sources);
  writeFileSync(join(home, 'criu'), '#!/bin/sh\necho Version: 3.16.1\n', { mode: 0o755 }); // the system's
  writeFileSync(
    join(home, 'apt.conf'),
    `Dir::Etc::sourcelist "${home}/sources.list"; Dir::Etc::sourceparts "/dev/null";
     Dir::State::lists "${home}/lists"; Dir::Cache "${home}"; Dir::Etc::parts "${home}/lists/partial";`,
  );
  const script = `mount --bind -o ro /etc /etc; mount --bind os-release /etc/os-release
    mount --bind ../keyrings /usr/share/keyrings; ${prologue}
    exec "$0" "$PWD/prefix"`;
  const { status, stderr } = spawnSync('unshare', ['--mount', 'sh', '-ec', script, INSTALL_CRIU], {
    cwd: home,
    encoding: 'utf8',
    env: { PATH: `${home}:${process.env['PATH']}`, APT_CONFIG: join(home, 'apt.conf'), ...env },
  });
  expect(readFileSync(join(home, 'sources.list'), 'utf8')).toBe(sources);
  const criu = join(home, 'prefix/criu/criu');
  const version = existsSync(criu) ? execFileSync(criu, ['--version'], { encoding: 'utf8' }).trim() : '';
  return { status, stderr, version };
}

const INSTALLED = { status: 0, stderr: '', version: 'Version: 4.2' };

test.each<[string, Machine]>([
  ['after apt-get update', { prologue: 'apt-get -qq update' }],
  ['before any apt-get update', { sources: `deb file:/nowhere stable main\n${NOBLE_SOURCES}` }],
  ['from a chosen mirror', { sources: '', env: { KRG_CRIU_MIRROR: MIRROR } }],
  ["without a work directory in the machine's /tmp", { env: { TMPDIR: '/nonexistent' } }],
  ['past unsuitable suites', { env: { KRG_CRIU_SUITES: 'absent noble questing resolute' } }],
])('Ubuntu gets the tested CRIU, and neither an older nor a newer one, %s', (_, machine) => {
  expect(installCriu(machine)).toEqual(INSTALLED);
});

test('says what each suite offers if none has a tested CRIU, and accepts the override', () => {
  const env = { KRG_CRIU_SUITES: 'absent noble questing' };
  const { status, stderr, version } = installCriu({ env });
  expect([status, version]).toEqual([1, '']);
  expect(stderr).toMatch(/absent .*not available.*\n.*noble .*no criu.*\n.*questing .*only CRIU 4\.1\.1/);
  expect(installCriu({ env: { ...env, KRG_CRIU_UNTESTED: '1' } }).version).toBe('Version: 4.1.1');
});

test("rejects an archive that the distribution's keys did not sign", () => {
  expect(installCriu({ env: { KRG_CRIU_KEYRING: join(scratch.path, 'empty.gpg') } })).toEqual({
    status: 1,
    stderr: expect.stringMatching(/resolute .*not signed by a key .* ubuntu-keyring/) as string,
    version: '',
  });
});

test('never mentions Debian on an Ubuntu without an archive', () => {
  const { status, stderr } = installCriu({ sources: '' });
  expect(status).toBe(1);
  expect(stderr).toMatch(/no usable Ubuntu archive\. Set KRG_CRIU_MIRROR .* KRG_CRIU /);
  expect(stderr).not.toMatch(/debian/i);
});

test('without dpkg, uses a self-built CRIU of a tested version, and downloads nothing', () => {
  const rocky = { osRelease: ROCKY, prologue: 'mount --bind /bin/false /usr/bin/dpkg' };
  const built = (version: string): string => join(scratch.path, `criu_${version}/usr/sbin/criu`);
  expect(installCriu(rocky).stderr).toMatch(/^No CRIU of a tested version .* set KRG_CRIU /);
  expect(installCriu({ ...rocky, env: { KRG_CRIU: built('4.2-1ubuntu2') } })).toEqual(INSTALLED);
  expect(installCriu({ ...rocky, env: { KRG_CRIU: built('4.1.1-1') } }).stderr).toMatch(
    /is CRIU 4\.1\.1, .* KRG_CRIU_UNTESTED=1/,
  );
});
