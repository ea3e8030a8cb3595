// Tests how the answers of a URL and of a command are interpreted as an eviction notice.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { pollNotice } from '../../../../../agent/scheduling/drain/eviction-notice';

// The path of a request is the status of the response.
const server = createServer((request, response) => response.writeHead(Number(request.url?.slice(1))).end());
beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'));
afterAll(() => once(server.close(), 'close'));

function poll(status: number | undefined, command: string): Promise<boolean> {
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${status}`;
  return pollNotice({ notice_url: status === undefined ? '' : url, notice_command: command });
}

test.each([
  [undefined, '', false],
  [200, '', true],
  [404, '', false],
  [undefined, 'exit 0', true],
  [undefined, 'exit 1', false],
  [500, 'exit 0', true],
])('status %s and command "%s" mean %s', async (status, command, expected) => {
  expect(await poll(status, command)).toBe(expected);
});

test('takes an unexpected answer neither for a notice nor for its withdrawal', async () => {
  await expect(poll(401, 'exit 1')).rejects.toThrow('status 401');
  await expect(poll(404, 'exit 7')).rejects.toThrow('status 7');
});
