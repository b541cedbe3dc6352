/** Follows rails.md with a generated app, whose Dockerfile is unchanged. */

import { Database } from 'bun:sqlite'
import { expect, setDefaultTimeout, test } from 'bun:test'
import { install } from './images.ts'
import { Page } from './page.ts'
import { fieldOf, Reader, recipeMs, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

test('Rails takes a form, and keeps its row through a deploy with a migration', async () => {
  const page = new Page('rails')
  await using server = await startServer({ images: ['ruby'] })
  const reader = new Reader(server)
  await reader.run(`cp -a ${await install('rails')}/app/. .
    docker tag ruby "ruby:$(sed -n 's/^ARG RUBY_VERSION=//p' Dockerfile)-slim"`)
  expect(await reader.run(page.take('Deploy it'))).not.toContain('warning:')

  const site = 'https://blog.example.com'
  const form = await reader.visit(`${site}/posts/new`)
  const fields = `-d 'post[title]=Tea' -d authenticity_token=${fieldOf(form, 'authenticity_token')}`
  const created = await reader.visit(`${site}/posts`, `${fields} -H 'Origin: ${site}'`)
  expect(created).toContain('Post was successfully created')
  expect(await reader.statusOf(`${site}${/\/assets\/[^"]+/.exec(form)}`)).toBe(200)

  const version = new Date().toISOString().replace(/\D/g, '').slice(0, 14)
  reader.write({
    [`db/migrate/${version}_add_likes.rb`]: `class AddLikes < ActiveRecord::Migration[7.1]
      def change = add_column(:posts, :likes, :integer, default: 7)
    end`,
    'app/views/posts/show.html.erb': '<%= @post.title %> has <%= @post.likes %> likes',
  })
  expect(await reader.run(page.take('Deploy a change'))).not.toContain('warning:')
  expect(await reader.visit(`${site}/posts/1`)).toContain('Tea has 7 likes')
  expect(await reader.run('fnd volumes snapshots blog/web')).toContain('rollout')

  await reader.type(page.take('Open a console'), ['> ', 'Post.first.update!(likes: 8); exit'])
  expect(await reader.visit(`${site}/posts/1`)).toContain('Tea has 8 likes')

  await reader.run(page.take('Copy the data to your machine'))
  using copy = new Database(`${reader.home}/blog-storage/production.sqlite3`)
  expect(copy.query('SELECT title, likes FROM posts').all()).toEqual([{ title: 'Tea', likes: 8 }])
  page.expectAllUsed()
})
