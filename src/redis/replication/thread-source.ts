/** The location of the executor's thread. `build.ts` replaces this module in the executable. */
export const executorThreadUrl: string = new URL('./thread.ts', import.meta.url).href
