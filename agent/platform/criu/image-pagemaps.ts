// Reads and edits CRIU's pagemap images, which list the memory pages that a dump contains and mark the pages
// that may be restored lazily (on demand, after the process has resumed).
import { readdirSync } from 'node:fs';
import { changeEntries, changeImage, eachEntry, numberIn, withFields, readImageStart } from './image-format';

const PAGEMAP = /^pagemap-.*\.img$/;
// Field numbers of pagemap_head and pagemap_entry in CRIU's images/pagemap.proto.
const HEAD_PAGES_ID = 1;
const ENTRY_FLAGS = 4;
const MAX_PAGEMAP_BYTES = 64 << 20; // enough for the most entries that image-format.ts accepts
const MAX_HEAD_BYTES = 256; // pagemap_head has only one number
const LAZY = 2; // PE_LAZY: a lazy restore does not load the page from the images

/** Returns the name of the pages-N.img file that belongs to the pagemap image at the given path. */
export function pagesFileOf(pagemap: string): string {
  const [head] = eachEntry(readImageStart(pagemap, MAX_HEAD_BYTES));
  return `pages-${numberIn(head?.message ?? Buffer.alloc(0), HEAD_PAGES_ID)}.img`;
}

/**
 * Makes CRIU restore every page that is in the images, even with `--lazy-pages`. CRIU's dump marks as lazy
 * all pages that CRIU could serve later. In krg, however, the pages that arrive later are not in the images
 * at all.
 */
export function clearLazyFlags(directory: string): void {
  for (const name of readdirSync(directory))
    if (PAGEMAP.test(name)) changeImage(directory, name, withEagerPages, MAX_PAGEMAP_BYTES);
}

/**
 * Returns a pagemap image with all PE_LAZY flags cleared, or the original buffer if no entry has the flag.
 */
export function withEagerPages(image: Buffer): Buffer {
  return changeEntries(image, (entry) => {
    const flags = numberIn(entry, ENTRY_FLAGS) ?? 0;
    return (flags & LAZY) === 0 ? entry : withFields(entry, new Map([[ENTRY_FLAGS, flags & ~LAZY]]));
  });
}
