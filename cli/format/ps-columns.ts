// Defines the ps(1) columns that krgps does not compute from the agent's data. The values come from running
// the real ps against the cluster-wide /proc (see cli/in-agent/ps-output.ts).
import type { ProcessColumn } from './process-columns';

/** Column names as listed by `ps L` of procps 4. */
const NAMES = new Set(
  (
    '%cpu %mem ag_id ag_nice atime blocked bsdstart bsdtime c caught cgname cgroup cgroupns class cls context cp cpuid cputimes cuc cuu drs dsiz egid egroup eip esp ' +
    'etimes exe f fgid fgroup flag flags fname fsgid fsgroup fsuid fsuser fuid fuser gid group ignored intpri ipcns label lastcpu lsession lstart luid lwp lxc m_drs m_size m_trs machine maj_flt ' +
    'majflt min_flt minflt mntns netns ni nice nlwp numa oom oomadj opri ouid pagein pcpu pending pgid pgrp pidns pmem policy pri priority psr pss rbytes rchars rgid rgroup rops rtprio ' +
    'ruid ruser s sched seat sess session sgi_p sgid sgroup sid sig sig_block sig_catch sig_ignore sig_pend sigcatch sigignore sigmask size slice spid stackp start start_stack start_time ' +
    'state stime suid supgid supgrp suser svgid svgroup svuid svuser sz tgid thcount tid timens times tpgid trs trss tsig tsiz userns uss util utsns uunit vsize vsz wbytes wcbytes ' +
    'wchan wchars wname wops'
  ).split(' '),
);

/**
 * Returns the ps(1) column with the given name, or undefined for an unknown name. The header is the name in
 * upper case. The column's `texts` map is empty until `fillColumns` runs ps.
 */
export function psColumn(key: string): ProcessColumn | undefined {
  if (!NAMES.has(key)) return undefined;
  const texts = new Map<number, string>();
  const text = ({ pid }: { readonly pid: number }): string => texts.get(pid) ?? '-';
  return {
    key,
    header: key.toUpperCase(),
    align: 'left',
    shrinks: true,
    aliases: [],
    text,
    texts,
    sortValue: (process) => orderOf(text(process)),
  };
}

// Returns the sort value of a cell. A text that looks like a number sorts numerically, whatever the number
// means; any other text sorts as a string.
function orderOf(text: string): number | string {
  return /^-?\d+(\.\d+)?$/.test(text) ? Number(text) : text;
}
