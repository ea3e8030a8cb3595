// Tests that a confined process cannot hide its v1 cgroup of devices with the name of another cgroup.
import { devicesPathIn } from '../../../../../agent/platform/linux/device-cgroup';

test.each(['\r', '\u2028', '\u2029'])('a name with %j neither forges nor truncates the line', (separator) => {
  const text = `6:name=systemd:/x${separator}5:devices:/${separator}\n5:devices:/job${separator}1\n0::/\n`;
  expect(devicesPathIn(text)).toBe(`/job${separator}1`);
});
