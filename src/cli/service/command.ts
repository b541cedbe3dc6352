import { Option } from 'commander'
import { servicePaths } from '../../config/service.ts'
import { yesOption } from '../consent/confirm.ts'
import { wholeSeconds } from '../flags/options.ts'
import type { CliCommand } from '../session.ts'

const readyTimeoutSDefault = 120

/** `service install` takes every option of `serve`. */
export function addService(program: CliCommand): void {
  const serve = program.commands.find(command => command.name() === 'serve')
  const service = program
    .command('service')
    .description("run fnd as a systemd service; for your apps' services, see fnd fns")
    .example('sudo ./fnd service install', 'install and start it, or upgrade it')
    .example('sudo fnd service uninstall', 'remove it and keep the data')
  const install = service
    .command('install')
    .commonOptions('--listen', '--data', '--acme', '--join', '--join-token')
    .description(
      'install or upgrade the service with this executable, and wait until the node is ready; ' +
        `options and FND_* variables are saved in ${servicePaths.settings}`,
    )
    .configureHelp({ showGlobalOptions: false })
  for (const { flags, description, parseArg } of serve?.options ?? []) {
    const option = new Option(flags, description.replace('./fnd-data', servicePaths.stateDir))
    install.addOption(parseArg === undefined ? option : option.argParser(parseArg))
  }
  install
    .option(
      '--timeout <duration>',
      'how long to wait for the node to be ready (default: 2m)',
      wholeSeconds,
    )
    .option(...yesOption)
    .example('sudo ./fnd service install', 'the first node; run it again to upgrade')
    .example('sudo ./fnd service install --join 10.0.0.1:8081 --join-token fnd-…', 'another node')
    .example('sudo fnd service install --acme fn.example.com', 'change one setting and restart')
    .run(async (session, options: { timeout?: number }) => {
      const { installService } = await import('./install.ts')
      await installService(session, install, (options.timeout ?? readyTimeoutSDefault) * 1000)
    })
  service
    .command('uninstall')
    .description('stop and remove the service, but keep its data, settings and backups')
    .configureHelp({ showGlobalOptions: false })
    .option(...yesOption)
    .example('sudo fnd service uninstall', 'on a cluster member, run fnd leave first')
    .run(async session => {
      const { uninstallService } = await import('./uninstall.ts')
      await uninstallService(session)
    })
}
