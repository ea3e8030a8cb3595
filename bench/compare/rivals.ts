// Starts the tools that users would pick instead of krg, inside the nodes of a two-node lab: distcc, GNU parallel
// over ssh, and Slurm. scripts/setup-compare downloads the Debian packages.
import { join } from 'node:path';
import { USER, type UserLab } from './user-lab';

const ARCHIVES = join(process.env['KRG_PREFIX'] ?? '/opt/krg', 'compare');
/** The memory of each node, as Slurm is told. */
export const NODE_MEMORY_MIB = 1000;

const slurmConf = (slots: number): string => `ClusterName=lab
SlurmctldHost=n1
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
DefMemPerCPU=200
StateSaveLocation=/var/spool/slurmctld
SlurmdParameters=config_overrides
NodeName=n[1-2] CPUs=${slots} RealMemory=${NODE_MEMORY_MIB}
PartitionName=all Nodes=ALL Default=YES`;

const daemon = (command: string): string => `setsid -f ${command} </dev/null >>/var/log/rivals 2>&1`;
const retry = (command: string): string => `timeout 60 sh -c 'until ${command}; do sleep 0.2; done'`;

/** Installs the packages on the private disk of every node, without starting their services. */
export async function installRivals(lab: UserLab): Promise<void> {
  await lab.onAllNodes(`
    printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
    find ${ARCHIVES} -name '*.deb' | DEBIAN_FRONTEND=noninteractive xargs -r dpkg --no-triggers --force-unsafe-io -i`);
}

/** Starts a compile server on n2. */
export async function startDistcc(lab: UserLab): Promise<void> {
  const options = '--user distccd --listen 10.77.0.2 --allow 10.77.0.1 --jobs 3';
  await lab.root.shell('n2', daemon(`distccd --daemon --no-detach --log-stderr ${options}`));
  await lab.root.shell('n2', retry('ss -ltn | grep -q :3632'));
}

/** Lets the user log in from n1 to n2 with a key. */
export async function startSsh(lab: UserLab): Promise<void> {
  const key = await lab.shell(`mkdir .ssh; echo StrictHostKeyChecking accept-new >.ssh/config
    ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub`);
  await lab.shell(`mkdir .ssh; echo '${key}' >.ssh/authorized_keys`, 'n2');
  await lab.root.shell(
    'n2',
    `mkdir -p /run/sshd; ssh-keygen -A; ${daemon('/usr/sbin/sshd -De -f /dev/null')}`,
  );
  await lab.shell(retry('ssh n2 true'));
}

/**
 * Starts Slurm with its controller on n1. Returns a directory for the jobs' files, which both nodes share.
 *
 * @param slots the number of CPUs that Slurm assumes for each node
 */
export async function startSlurm(lab: UserLab, slots = 1): Promise<string> {
  const shared = join(lab.root.directory, 'slurm');
  const key = (await lab.root.shell('n1', 'head -c 48 /dev/urandom | base64')).trim();
  await lab.onAllNodes(`
    mkdir -p /var/spool/slurmctld /var/spool/slurmd; install -d -o ${USER.name} ${shared}
    echo '${slurmConf(slots)}' >/etc/slurm/slurm.conf; echo CgroupPlugin=cgroup/v1 >/etc/slurm/cgroup.conf
    echo ${key} >/etc/munge/munge.key; install -d -o munge -g munge /run/munge
    ${daemon('setpriv --reuid munge --regid munge --clear-groups munged -F --force')}
    ${retry('munge -n')}`);
  await lab.root.shell('n1', daemon('slurmctld -D'));
  await lab.onAllNodes(daemon('slurmd -D'));
  await lab.shell(retry('[ "$(sinfo -h -t idle -o %D)" = 2 ]'));
  return shared;
}
