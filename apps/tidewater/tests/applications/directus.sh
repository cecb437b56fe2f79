# Directus, on Node and Knex: all migrations, an account, its reading of the schema.
export DB_CLIENT=mysql DB_HOST=127.0.0.1 DB_PORT=$PORT DB_DATABASE=app DB_USER=app DB_PASSWORD=secret
export SECRET=secret ADMIN_EMAIL=admin@example.org ADMIN_PASSWORD=secret TELEMETRY=false

install() {
    conda_install nodejs=22
    # Native modules are compiled against the headers of this Node.
    CFLAGS=-O0 CXXFLAGS=-O0 CPATH=$PREFIX/include LIBRARY_PATH=$PREFIX/lib npm_config_nodedir=$PREFIX \
        npm install --prefix "$PREFIX" --no-audit --no-fund directus@11 mysql2
}

# The `directus` command itself first asks the registry for updates.
run() { node "$PREFIX/node_modules/@directus/api/dist/cli/run.js" "$@"; }

work() {
    mkdir extensions uploads
    run bootstrap
    run schema snapshot --yes schema.yaml
}

verify() {
    run database migrate:down
    run database migrate:latest
    run schema apply --yes schema.yaml
    run count directus_users | grep -x 1
}
