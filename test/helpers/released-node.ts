// Copies the files that a released build wrote (test/fixtures/released) to a temporary directory, and starts them the
// way krgd does.
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Config } from '../../agent/platform/config/config';
import { LiveConfig } from '../../agent/platform/config/live-config';
import { upgradeText } from '../../agent/upgrade/config-file';
import { upgradeNode } from '../../agent/upgrade/upgrade';

export const RELEASED = join(__dirname, '../fixtures/released');

export class ReleasedNode {
  readonly root = mkdtempSync(join(tmpdir(), 'krg-released-'));
  readonly lib = join(this.root, 'lib');
  readonly state = join(this.root, 'state');
  readonly file = join(this.root, 'etc/krg.toml');

  /** @param configName the file in the fixture's `etc/` that becomes krg.toml */
  constructor(commit: string, configName = 'krg.toml') {
    for (const name of ['etc', 'lib'])
      cpSync(join(RELEASED, commit, name), join(this.root, name), { recursive: true });
    writeFileSync(this.file, this.read(`etc/${configName}`));
  }

  read(path: string): string {
    return readFileSync(join(this.root, path), 'utf8');
  }

  /** Reads krg.toml, with the directories of this copy. Throws if the file is invalid. */
  load(isRootless = false): LiveConfig {
    const loaded = LiveConfig.read(
      this.file,
      (config) => ({ ...config, paths: { run: this.root, lib: this.lib, state: this.state } }),
      (text) => upgradeText(text, this.lib, isRootless),
    );
    if (!loaded.ok) throw new Error(loaded.error.message);
    return loaded.value;
  }

  /** Does what an agent does before it opens its stores. */
  start(isRootless = false): { config: Config; notes: string[] } {
    const liveConfig = this.load(isRootless);
    return { config: liveConfig.config, notes: upgradeNode(liveConfig, isRootless) };
  }

  [Symbol.dispose](): void {
    rmSync(this.root, { recursive: true, force: true });
  }
}
