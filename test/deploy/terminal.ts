import { bareEnv } from '../cli/run-cli.ts'
import { binary, type Fnd } from '../e2e/fnd.ts'
import type { Workspace } from './workspace.ts'

/** Types `answer` at each question. Returns the exit code and the screen. */
export async function runOnTerminal(
  fnd: Fnd,
  { dir: cwd }: Workspace,
  line: string,
  answer: string,
) {
  let [screen, answered] = ['', 0]
  await using terminal = new Bun.Terminal({
    data(self, bytes) {
      screen += Buffer.from(bytes)
      for (; answered < screen.split('to continue').length - 1; answered++)
        self.write(`${answer}\n`)
    },
  })
  const env = bareEnv({ server: fnd })
  const code = await Bun.spawn([binary, ...line.split(' ')], { cwd, env, terminal }).exited
  return { code, screen, questions: answered }
}
