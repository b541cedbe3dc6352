# Also generates the project `app`.
unpack ruby-rails bundler puma ruby-sqlite3 ruby-rails-propshaft passwd tzdata
# The generated Dockerfile installs packages and gems. This image has them already.
ln -s /usr/bin/true root/usr/local/bin/apt-get
printf '#!/bin/sh\nexec /usr/bin/bundle "$@" --local\n' > root/usr/local/bin/bundle
chmod +x root/usr/local/bin/bundle
mkdir root/usr/local/bundle
cat > root/usr/local/bundle/config <<END
BUNDLE_DEPLOYMENT: "false"
BUNDLE_PATH__SYSTEM: "true"
END

inside 'rails new blog --minimal --asset-pipeline=propshaft \
    --skip-bundle --skip-git --skip-test --skip-brakeman --skip-rubocop
  cd blog
  sed -i "/^group :development/,/^end/d; /tzinfo-data/d" Gemfile
  bundle install
  bin/rails generate scaffold post title:string
  bin/rails db:migrate'
mv root/blog app
