/** The promises of the last release, which every run of CI tests. */
import { testPromisesOf } from './promises.ts'
import { allReleases } from './releases.ts'

testPromisesOf(allReleases.slice(-1))
