// SVG primitives for the benchmark plots. Each function returns markup as a string.

/** Escapes a string for use as the text content of an SVG element. */
export function escapeXml(content: string): string {
  return content.replace(/&/g, '&amp;').replace(/</g, '&lt;');
}

export function line(x1: number, y1: number, x2: number, y2: number, color: string): string {
  return `<line x1="${x1}" y1="${y1}" x2="${x2}" y2="${y2}" stroke="${color}"/>`;
}

/** Draws text. `anchor` selects which part of the text is placed at (x, y). */
export function text(
  x: number,
  y: number,
  content: string,
  anchor: 'start' | 'middle' | 'end',
  size = 12,
): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}"${size === 12 ? '' : ` font-size="${size}"`}>${escapeXml(content)}</text>`;
}

/** Draws a filled rectangle. */
export function box(x: number, y: number, width: number, height: number, color: string): string {
  return `<rect x="${x}" y="${y}" width="${width}" height="${height}" fill="${color}"/>`;
}

/** Wraps the shapes in a complete SVG document with a white background. */
export function svgDocument(width: number, height: number, shapes: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">`,
    '<rect width="100%" height="100%" fill="white"/>',
    ...shapes,
    '</svg>',
    '',
  ].join('\n');
}
