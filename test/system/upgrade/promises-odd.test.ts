/** The promises of every other release before the last: the first, third, and so on. */
import { testPromisesOf } from './promises.ts'
import { allReleases } from './releases.ts'

testPromisesOf(allReleases.slice(0, -1).filter((_, index) => index % 2 === 0))
