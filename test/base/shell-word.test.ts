import { expect, test } from 'bun:test'
import { shellWord } from '../../src/base/shell-word.ts'
import { imageVolumeWarnings, whyVolumeIsHidden } from '../../src/model/images/volumes.ts'
import { volumeAdvice } from '../../src/volumes/outside/discards.ts'

test.each(['my files; echo more', "it's", '$(echo x)`echo y`', 'a\nb', '*', '\x1b[0m'])(
  'the directory %j is one word in a hint',
  name => {
    const path = `/data/${name}`
    const hints = [
      volumeAdvice(`${path}/notes.db`, []),
      ...imageVolumeWarnings({ volumes: [path], workingDir: '/' }),
      whyVolumeIsHidden({ volumes: [path], workingDir: '/' }, ['/data']),
    ]
    for (const hint of hints) {
      const line = `printf '[%s]' ${hint?.split('--volume ')[1]}`
      expect(String(Bun.spawnSync(['bash', '-c', line]).stdout)).toBe(`[${path}]`)
    }
  },
)

test('an ordinary name gets no quotes', () => {
  expect(shellWord('shop/web:data_1.db')).toBe('shop/web:data_1.db')
})
