/** Runs a sample directly. Arguments: its name and the setup. The last line is the result. */
const [name, setup] = process.argv.slice(2)
const { default: observe } = await import(`../${name}.js`)
const observations = await observe(JSON.parse(setup))
process.stdout.write(`\n${JSON.stringify(observations)}`, () => process.exit())
