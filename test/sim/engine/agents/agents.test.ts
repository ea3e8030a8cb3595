// Checks that simulated agents learn of process exits in the same way as real agents.
import { Engine } from '../engine';
import { SAMPLE } from '../event-kinds';
import { createProcess, type Process } from '../machines/process';

test('notices the exit of a guest immediately, and the exit of a local process at the next sample', () => {
  const { world, agents } = new Engine({ nodes: 2, seed: 1, seconds: 1, replay: 'this test' });
  const machine = world.machine(1);
  const [guest, local] = [2, 1].map((home) => {
    const process = createProcess(65_600 + home, home, 1, { cpuSeconds: 10 }, 0);
    machine.load(process, 0);
    machine.run(process, 0);
    world.processes.set(process.pid, process);
    return process;
  }) as [Process, Process];
  const sample = (): void => agents.handle(SAMPLE, agents.agent(1), agents.agent(1).generation, undefined);
  const trackedPids = (): number[] => agents.agent(1).scheduler.processes.map(({ pid }) => pid);
  sample();
  expect(trackedPids()).toEqual([guest.pid, local.pid]);
  for (const process of [guest, local]) {
    machine.stop(process, 'ended', 0);
    machine.unload(process, 0);
    agents.onProcessExited(process);
    world.processes.delete(process.pid);
  }
  expect(trackedPids()).toEqual([local.pid]);
  sample();
  expect(trackedPids()).toEqual([]);
});
