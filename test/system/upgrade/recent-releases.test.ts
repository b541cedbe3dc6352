/** Rolling upgrades from the releases before the last. Each may first have to be built. */
import { test } from 'bun:test'
import { expectRowsKeptFrom } from './all-rows.ts'
import { recentReleases } from './releases.ts'

test.each(recentReleases.slice(0, -1))(
  'a cluster of $commit keeps its rows, and its members then agree',
  release => expectRowsKeptFrom(release),
  600_000,
)
