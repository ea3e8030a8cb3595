// The thin arc behind a migrating process, from the source node to the target, in krgview's drawing of the
// cluster (stage.ts).
const SVG = 'http://www.w3.org/2000/svg';
const TRAIL_DURATION_MS = 1_700;

export interface Trail {
  readonly from: readonly [number, number];
  readonly to: readonly [number, number];
  readonly color: string;
}

/**
 * Adds a trail to `layer` for a short time. Each trail is a separate SVG element of minimal size, because the
 * browser repaints the whole element in every animation frame.
 */
export function drawTrail(layer: HTMLElement, { from: [x1, y1], to: [x2, y2], color }: Trail): void {
  const svg = document.createElementNS(SVG, 'svg');
  const path = document.createElementNS(SVG, 'path');
  const bend = Math.min(90, 20 + Math.hypot(x2 - x1, y2 - y1) / 4);
  const left = Math.min(x1, x2) - 2;
  const top = Math.min(y1, y2) - bend - 2;
  const middle = `${(x1 + x2) / 2 - left} ${(y1 + y2) / 2 - bend - top}`;
  path.setAttribute('d', `M${x1 - left} ${y1 - top}Q${middle} ${x2 - left} ${y2 - top}`);
  path.setAttribute('pathLength', '1');
  svg.setAttribute('class', `trail ${color}`);
  svg.setAttribute('aria-hidden', 'true');
  Object.assign(svg.style, {
    left: `${left}px`,
    top: `${top}px`,
    width: `${Math.abs(x2 - x1) + 4}px`,
    height: `${Math.abs(y2 - y1) + bend + 4}px`,
  });
  svg.append(path);
  layer.append(svg);
  setTimeout(() => svg.remove(), TRAIL_DURATION_MS);
}
