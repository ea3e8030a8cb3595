// Tests the error with which the test helpers report a command that hangs.
import { TestProcess } from '../../helpers/running';

test("a timeout reports the state of the command's descendants", async () => {
  const command = new TestProcess('sh', ['-c', 'sh -c "echo \\$\\$; read line"; true']);
  const [pid] = await command.waitForOutput(/^\d+(?=\n)/);
  await expect(command.result(1)).rejects.toThrow(new RegExp(`^${pid} sh: [RS] .* for a CPU$`, 'm'));
});
