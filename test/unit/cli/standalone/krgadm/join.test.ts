// Tests that `krgadm join` copies the settings for automatic migration from a node that answers late.
import { join } from '../../../../../cli/standalone/krgadm/join';
import { ok } from '../../../../../proto';

const mockAgent = { nodes: jest.fn(), scheduler: jest.fn() };
const mockResult = (value: unknown) => () => Promise.resolve({ ok: true, value });

jest.mock('../../../../../cli/standalone/connection', () => ({
  withAgent: (use: (agent: unknown) => unknown) => use(mockAgent),
}));
jest.mock('../../../../../cli/standalone/krgadm/bootstrap', () => ({
  runBootstrap: () => mockResult({ id: 2, name: 'n2' })(),
}));
jest.mock('../../../../../cli/standalone/krgadm/join-token', () => ({
  readToken: () => mockResult('token')(),
}));
jest.mock('../../../../../cli/standalone/krgadm/service', () => ({
  needsInstalling: () => false,
  startService: () => mockResult('started')(),
}));
jest.mock('../../../../../cli/standalone/krgadm/doctor');

test('asks again for the settings if no trusted node has answered', async () => {
  const settings = [{ name: 'automatic', value: 'off' }];
  mockAgent.nodes.mockResolvedValue(
    ok({ nodes: [1, 2].map((id) => ({ id, name: `n${id}`, state: 'online' })) }),
  );
  mockAgent.scheduler
    .mockResolvedValueOnce(ok({ nodes: [], unreachable: ['n1'] }))
    .mockResolvedValue(ok({ nodes: [{ id: 1, knobs: settings }], unreachable: [] }));
  expect(await join('n1', { token: '-' }, { print: jest.fn() } as never)).toBe(0);
  expect(mockAgent.scheduler).toHaveBeenLastCalledWith({ node: 'n2', settings });
});
