/** Copies and backups of a volume, beside tar with a flush. fnd also hashes what it stores. */
import { randomBytes } from 'node:crypto'
import type { Row, Setting } from './setting.ts'

const server =
  "require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)"

export async function* volumeRows(setting: Setting): AsyncGenerator<Row> {
  await setting.startFnd()
  setting.write('site/server.js', server)
  setting.write('site/package.json', '{ "scripts": { "start": "node server.js" } }')
  for (let at = 0; at < 20_000; at++) setting.write(`many/${at % 100}/${at}`, randomBytes(10_000))
  await setting.shell('mkdir large; head -c 300M /dev/urandom > large/rows.db; sync')
  const row = (name: string, own: string, plain: string): Row => ({
    name,
    beside: 'tar',
    own: setting.time(own),
    plain: setting.time(plain),
    runsOnce: true,
  })
  const copy = (from: string, to: string) =>
    `mkdir ${to}; tar c -C ${from} . | tar x -C ${to}; sync -f ${to}`

  for (const [dir, files] of Object.entries({ many: '20,000 files', large: '300 MB' })) {
    const volume = `files/${dir}:data`
    await setting.shell(`fnd deploy site --app files --name ${dir} --volume data`)
    yield row(
      `fnd volumes cp in, ${files}`,
      `fnd volumes cp ${dir} ${volume}`,
      copy(dir, `${dir}-in`),
    )
    yield row(
      `fnd volumes cp out, ${files}`,
      `fnd volumes cp ${volume} ${dir}-saved`,
      copy(dir, `${dir}-out`),
    )
    await setting.shell(`diff -r ${dir} ${dir}-saved`)
  }
  yield row('fnd backup of both', 'fnd backup all.fnd', 'tar cf all.tar many large; sync all.tar')
  yield row(
    'fnd restore of both',
    'fnd restore all.fnd --data restored',
    'mkdir untarred; tar xf all.tar -C untarred; sync -f untarred',
  )
}
