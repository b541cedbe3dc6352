/** The URL of a volume thread's code. `build.ts` replaces this module to embed that code. */
export function volumeThreadUrl(): string {
  return new URL('./thread.ts', import.meta.url).href
}
