/** Generates a Dockerfile for a function that has a `runtime` but no Dockerfile. Pure. */
import { CliError } from '../../base/cli-error.ts'
import type { ProjectFn } from './load.ts'

interface Step {
  readonly language: string
  /** The step applies if this file exists. */
  readonly file: string
  /** Runs in the build image, in /function. */
  readonly run: string
  readonly env?: string
}

const steps: readonly Step[] = [
  { language: 'go', file: 'go.mod', run: 'go build -mod=mod -o func' },
  // Without modules, Go finds `vendor` only below GOPATH.
  {
    language: 'go',
    file: 'func.go',
    run: 'mkdir -p /go/src && cp -r . /go/src/func && cd /go/src/func && GOPATH=/go GO111MODULE=off go build -o /function/func',
  },
  { language: 'node', file: 'package.json', run: 'npm install --production' },
  {
    language: 'python',
    file: 'requirements.txt',
    run: '$(command -v pip3 || echo pip) install --target /python -r requirements.txt',
    env: 'PYTHONPATH=/function:/python',
  },
  {
    language: 'ruby',
    file: 'Gemfile',
    run: 'GEM_PATH=$(gem env path) GEM_HOME=/function/gems bundle install',
    env: 'GEM_HOME=/function/gems',
  },
  {
    language: 'java',
    file: 'pom.xml',
    run: 'mvn package dependency:copy-dependencies -DskipTests -DincludeScope=runtime -DoutputDirectory=app && cp target/*.jar app',
  },
]

export function dockerfileOf({ fields, route }: ProjectFn, has: (file: string) => boolean): string {
  const { runtime = '', entrypoint, cmd } = fields
  const [, language = '', tag = ''] = /^([a-z]*):?(.*)$/.exec(runtime) ?? []
  const isIron = route?.dialect === 'iron'
  const hasStockImage = isIron ? language !== '' : /^(go|node|python|ruby)$/.test(language)
  if (!(entrypoint || cmd) || !(hasStockImage || fields.run_image)) {
    throw new CliError('usage', 'no image can be built from this file alone', {
      hint: 'add a Dockerfile, or set build_image, run_image and entrypoint, or set image',
    })
  }
  const stock = `${isIron ? 'iron' : 'fnproject'}/${language}`
  const builder = fields.build_image || `${stock}:${tag === '' ? 'dev' : `${tag}-dev`}`
  const runner = fields.run_image || `${stock}:${tag || 'latest'}`
  const step = steps.find(one => one.language === language && has(one.file))
  const copy = ['WORKDIR /function', 'COPY . .']
  const built = language === 'python' ? ['/function', '/python'] : ['/function']
  const lines =
    step === undefined
      ? [`FROM ${runner}`, ...copy]
      : [
          `FROM ${builder} AS build`,
          ...copy,
          `RUN ${step.run}`,
          `FROM ${runner}`,
          'WORKDIR /function',
          ...built.map(dir => `COPY --from=build ${dir} ${dir}`),
        ]
  const words = (line: string) => JSON.stringify(line.trim().split(/\s+/))
  if (step?.env) lines.push(`ENV ${step.env}`)
  if (entrypoint) lines.push(`ENTRYPOINT ${words(entrypoint)}`)
  if (cmd) lines.push(`CMD ${words(cmd)}`)
  return `${lines.join('\n')}\n`
}
