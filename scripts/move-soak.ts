/**
 * Kills the home of SQLite and PostgreSQL apps under writes, forces their volumes onto another
 * node, and checks every database, row and upload. Needs dist/fnd, root and Debian's PostgreSQL.
 */
import { parseArgs } from 'node:util'
import { ForcedMoves } from '../test/system/postgres/forced-moves.ts'

const { values } = parseArgs({
  options: {
    moves: { type: 'string', default: '200' },
    minutes: { type: 'string', default: 'Infinity' },
    sqlite: { type: 'string', default: '6' },
    postgres: { type: 'string', default: '4' },
  },
})
const endMs = Date.now() + Number(values.minutes) * 60_000
const total = { databases: 0, volumes: 0 }

await using moves = await ForcedMoves.start()
await moves.deploy(Number(values.sqlite), Number(values.postgres))
while (total.databases < Number(values.moves) && Date.now() < endMs) {
  // The longer rounds write enough WAL for a renewal of PostgreSQL's copy.
  const writeMs = 3000 + 25_000 * Math.random() ** 2
  const { databases, volumes, keptRows, lostS } = await moves.loseHome(writeMs)
  total.databases += databases
  total.volumes += volumes
  console.log(
    `ok: ${total.databases} moves of a database, and ${total.volumes} of a volume; after ` +
      `${(writeMs / 1000).toFixed(1)} s of writes, ${keptRows} rows were kept; seconds lost: ` +
      lostS.map(Math.round).join(' '),
  )
}
