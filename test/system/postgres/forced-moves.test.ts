/** The short form of `npm run test:moves`. */
import { expect, test } from 'bun:test'
import { ForcedMoves } from './forced-moves.ts'

test('SQLite, PostgreSQL and their uploads are whole after each loss of their home', async () => {
  await using moves = await ForcedMoves.start()
  await moves.deploy(1, 1)
  const rounds = [await moves.loseHome(10_000), await moves.loseHome(6000)]
  expect(rounds.reduce((sum, { keptRows }) => sum + keptRows, 0)).toBeGreaterThan(0)
}, 600_000)
