/** Follows wordpress.md. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { Page } from './page.ts'
import { Reader, recipeMs, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

const site = 'https://news.example.com'

test('WordPress is installed in private, gets new passwords, is copied and restored', async () => {
  const page = new Page('wordpress')
  await using server = await startServer({ images: ['wordpress:7', 'mariadb:11.8'] })
  const reader = new Reader(server)
  reader.write(page.files('app.yaml'))
  expect(await reader.run(page.take('Deploy it'))).not.toContain('warning:')
  expect(await reader.statusOf(`${site}/wp-admin/install.php`)).toBe(401)

  const login = `-u any:${/^fnd\S+$/m.exec(await reader.run(page.take('Install WordPress')))}`
  expect(await reader.visit(site, login)).toContain('Installation')
  const form = new URLSearchParams({
    weblog_title: 'Teatime',
    user_name: 'admin',
    admin_password: 'made-up',
    admin_password2: 'made-up',
    admin_email: 'admin@example.com',
  })
  const installer = `${site}/wp-admin/install.php?step=2`
  expect(await reader.visit(installer, `${login} -d '${form}'`)).toContain('Success!')
  await reader.run(page.take('Install WordPress'))
  const home = await reader.visit(site)
  expect(home).toContain('<title>Teatime')
  expect(home).toContain(`href="${site}/?p=1"`)
  const dashboard = await reader.visit(`${site}/wp-login.php`, '-d log=admin -d pwd=made-up')
  expect(dashboard).toContain('<title>Dashboard')

  const rotation = "Change the database's password"
  await reader.run(page.take(rotation))
  expect(await reader.visit(site)).toContain('<title>Teatime')
  await reader.run('fnd secrets set news MARIADB_PASSWORD=early WORDPRESS_DB_PASSWORD=early')
  expect(await reader.statusOf(site)).toBe(500)
  await reader.run(page.take(rotation))
  expect(await reader.visit(site)).toContain('<title>Teatime')

  const [db, web] = (await reader.run(page.take('Update it'))).match(/(?<=snapshot )\d+/g) ?? []
  await reader.run(page.take('Copy the site to your machine'))
  await reader.run('test -d wp-content/themes; sed -i s/Teatime/Coffees/ news.sql')
  // WordPress must be able to add uploads to a directory that was copied in.
  reader.write({ 'wp-content/moved/write.php': '<?php echo file_put_contents("upload", "abc");' })
  await reader.run(page.take('Move a site in'))
  expect(await reader.visit(site)).toContain('<title>Coffees')
  expect(await reader.visit(`${site}/wp-content/moved/write.php`)).toBe('3')

  await reader.run(`fnd volumes restore news/db ${db} --yes
    fnd volumes restore news/web ${web} --yes`)
  expect(await reader.visit(site)).toContain('<title>Teatime')
  expect(await reader.statusOf(`${site}/wp-content/moved/upload`)).toBe(404)
  page.expectAllUsed()
})
