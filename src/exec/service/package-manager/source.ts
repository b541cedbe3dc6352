import { scriptOf } from '../../../runtime/source.ts'

/** The stand-in as one script. In the executable, `build.ts` replaces this with the built text. */
export const packageManagerSource = await scriptOf(new URL('./main.ts', import.meta.url))
