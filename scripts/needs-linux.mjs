/** Ends `npm start` or `npm test`, as its argument says, with advice on macOS and Windows. */
import { linuxAdvice } from './host.mjs'

const advice = linuxAdvice(process.argv[2], process.platform)
if (advice !== undefined) {
  console.error(advice)
  process.exitCode = 1
}
