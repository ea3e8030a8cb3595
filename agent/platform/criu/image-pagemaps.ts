// The part of CRIU's images about memory: which pages they hold, and who is to restore them.
import { readdirSync } from 'node:fs';
import { changeEntries, changeImage, entriesOf, numberIn, withFields, readImage } from './image-format';

const PAGEMAP = /^pagemap-.*\.img$/;
// pagemap_head of images/pagemap.proto, and pagemap_entry
const HEAD_PAGES_ID = 1;
const ENTRY_FLAGS = 4;
const LAZY = 2; // PE_LAZY: not restored from the images when criu restores lazily

/** Name of the file that has the pages of a pagemap. */
export function pagesFileOf(pagemap: string): string {
  const [head] = entriesOf(readImage(pagemap));
  return `pages-${numberIn(head?.message ?? Buffer.alloc(0), HEAD_PAGES_ID)}.img`;
}

/**
 * Makes criu restore everything that is in the images, also with `--lazy-pages`: dump marks all pages it
 * might serve later as lazy, but what is to come later is not in these images at all.
 */
export function clearLazyFlags(directory: string): void {
  for (const name of readdirSync(directory))
    if (PAGEMAP.test(name)) changeImage(directory, name, withEagerPages, Infinity);
}

/** A pagemap image without the mark of lazy pages; the same buffer when none has it. */
export function withEagerPages(image: Buffer): Buffer {
  return changeEntries(image, (entry) => {
    const flags = numberIn(entry, ENTRY_FLAGS) ?? 0;
    return (flags & LAZY) === 0 ? entry : withFields(entry, new Map([[ENTRY_FLAGS, flags & ~LAZY]]));
  });
}
