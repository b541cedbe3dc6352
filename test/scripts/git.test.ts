import { expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readChange } from '../../scripts/testing/git.ts'
import { scratchDir } from '../files.ts'

const cwd = scratchDir()

test('CI looks at the files that are not pushed, or else at those of recent commits', () => {
  const env = { PATH: process.env.PATH, HOME: cwd }
  const git = (line: string) => execFileSync('git', line.split(' '), { cwd, env, stdio: 'pipe' })
  const commit = (name: string) => {
    writeFileSync(join(cwd, name), name)
    git('add .')
    git(`-c user.name=test -c user.email=test@example.com commit -m ${name}`)
  }
  git('init')
  commit('a')
  commit('b')
  const guessed = { paths: ['b', 'a'], isComplete: false }
  expect(readChange(cwd)).toMatchObject(guessed)
  git('branch pushed')
  git('branch --set-upstream-to pushed')
  expect(readChange(cwd)).toMatchObject(guessed)

  commit('c')
  commit('d')
  expect(readChange(cwd)).toMatchObject({ paths: ['c', 'd'], isComplete: true })
  expect(readChange(cwd, 'HEAD~3').paths).toEqual(['b', 'c', 'd'])
  expect(() => readChange(cwd, 'nowhere')).toThrow('--since nowhere is not a commit')

  git('mv a moved')
  writeFileSync(join(cwd, 'untracked'), '')
  expect(readChange(cwd, 'HEAD').paths).toEqual(['a', 'moved', 'untracked'])
})
