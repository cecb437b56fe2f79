# Gitea, in Go: its schema, accounts, its own check of consistency.
install() { conda_install gitea; }

run() { gitea --work-path "$PWD" --config "$PWD/app.ini" "$@"; }

work() {
    cat > app.ini <<INI
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[security]
INSTALL_LOCK = true
[database]
DB_TYPE = mysql
HOST = 127.0.0.1:$PORT
NAME = app
USER = app
PASSWD = secret
INI
    run migrate
    for name in keeper visitor; do
        run admin user create --username $name --random-password --email $name@example.org --access-token
    done
}

verify() {
    run migrate
    run admin user delete --username visitor
    run admin user list | grep keeper
    run doctor check --run check-db-consistency
}
