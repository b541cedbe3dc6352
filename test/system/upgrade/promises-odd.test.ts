/** The promises to the users of every other release: the first, third, and so on. */
import { testPromisesOf } from './promises.ts'
import { allReleases } from './releases.ts'

testPromisesOf(allReleases.filter((_, index) => index % 2 === 0))
