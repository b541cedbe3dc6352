/** The URL of the disk thread's code. `build.ts` replaces this module to embed that code. */
export function diskThreadUrl(): string {
  return new URL('./thread.ts', import.meta.url).href
}
