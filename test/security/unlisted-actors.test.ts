// Tests that `access.users` also applies to the requests of another node's user whose UID has no account here.
import { guardActors } from '../../agent/api/services/actor-guard';

const UID_WITHOUT_ACCOUNT = 54_321;

test.each([
  ['*', { isServed: true }],
  ['somebody-else', { refusal: { code: 'user-not-listed' } }],
])('with access.users = [%j], the reply is %j', async (listed, expected) => {
  const config = { paths: { lib: '/nonexistent' }, access: { users: [listed] }, node: { name: 'n1' } };
  const serve = (_call: unknown, respond: (error: null, reply: object) => void): void =>
    respond(null, { isServed: true });
  const handlers = guardActors(
    { CheckActor: serve } as never,
    { config, peers: { self: config.node } } as never,
  );
  const call = { request: { actor: { uid: UID_WITHOUT_ACCOUNT, userName: 'eve' } } };
  const reply = await new Promise((resolve) =>
    handlers.CheckActor(call as never, (_error, value) => resolve(value)),
  );
  expect(reply).toMatchObject(expected);
});
