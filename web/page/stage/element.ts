// DOM helpers for the stage, krgview's drawing of the cluster (stage.ts). Text is always set through
// textContent, never as HTML, because any user can choose the name of a process.

export function element<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  className: string,
  text = '',
): HTMLElementTagNameMap[K] {
  const created = document.createElement(tag);
  created.className = className;
  created.textContent = text;
  return created;
}

/** Returns whether the user has asked the browser to minimize animations. */
export function prefersReducedMotion(): boolean {
  return matchMedia('(prefers-reduced-motion: reduce)').matches;
}
