#!/bin/bash
# Starts Tidewater from the environment variables, arguments, option files and first-start scripts of MySQL's image.
#
# A database is prepared in tidewater.new, by a server that other containers cannot reach, and is renamed to tidewater
# when it is complete. The next start discards the remains of a failed attempt.
#
# Sourced first-start scripts share this shell. They may use the mysql_* and docker_* functions, DATADIR and SOCKET.
# shellcheck disable=SC2016,SC2119,SC2120

set -eo pipefail
shopt -s nullglob extglob

# shellcheck source=options.sh
source /usr/lib/tidewater/options.sh

mysql_note() { printf '%(%F %T%z)T [Note] [Entrypoint]: %s\n' -1 "$*"; }
mysql_warn() { printf '%(%F %T%z)T [Warn] [Entrypoint]: %s\n' -1 "$*" >&2; }
mysql_error() {
    printf '%(%F %T%z)T [ERROR] [Entrypoint]: %s\n' -1 "$*" >&2
    exit 1
}

docker_process_sql() {
    MYSQL_PWD=$MYSQL_ROOT_PASSWORD mysql --no-defaults --socket="$SOCKET" --user=root \
        ${MYSQL_DATABASE:+"--database=$MYSQL_DATABASE"} "$@"
}

read_environment() {
    local name file
    for name in MYSQL_{ROOT_PASSWORD,ALLOW_EMPTY_PASSWORD,RANDOM_ROOT_PASSWORD,ONETIME_PASSWORD,ROOT_HOST} \
        MYSQL_{DATABASE,USER,PASSWORD}; do
        file=${name}_FILE
        [[ ${!file} ]] || continue
        [[ ! ${!name} ]] || mysql_error "$name and $file are both set; remove one"
        [[ -r ${!file} && ! -d ${!file} ]] || mysql_error "$file: cannot read ${!file}"
        export "$name=$(<"${!file}")"
        unset "$file"
    done
    export MYSQL_ROOT_HOST=${MYSQL_ROOT_HOST:-%}
}

check_volume() {
    local path
    for path in "$DATADIR"/{ibdata1,mysql.ibd,aria_log_control}; do
        [[ ! -e $path ]] || mysql_error "$DATADIR contains files of MySQL or MariaDB, which Tidewater cannot read." \
            "Use a new volume, and copy the data with a dump or with 'tidewater migrate'."
    done
    [[ ! -d $DATADIR/tidewater ]] || return 0
    for path in "$DATADIR"/!(lost+found|tidewater.*|*.log); do
        [[ -S $path || -L $path ]] || mysql_error "$DATADIR has no database, but is not empty: it contains $path." \
            "An existing Tidewater data directory belongs at $DATADIR/tidewater."
    done
}

# Docker creates the directories of bind mounts for root.
drop_privileges() {
    local as_mysql=(setpriv --reuid=mysql --regid=mysql --clear-groups) directory
    for directory in "$DATADIR" "${SOCKET%/*}" "${server_options[secure-file-priv]}" \
        "${variables[slow_query_log_file]%/*}" "${variables[general_log_file]%/*}"; do
        [[ $directory == /* ]] || continue
        # The server reports a directory that it needs and cannot use.
        mkdir -p "$directory" || continue
        "${as_mysql[@]}" test -w "$directory" || chown mysql: "$directory" || true
    done
    find "$DATADIR/" -path "$DATADIR/tidewater*" ! -user mysql -exec chown -h mysql: {} +
    exec "${as_mysql[@]}" /usr/local/bin/docker-entrypoint.sh mysqld "$@"
}

# A signal interrupts `wait`, which must then be repeated.
wait_for() {
    local status
    while true; do
        status=0
        wait "$1" || status=$?
        [[ $was_signaled ]] || return $status
        was_signaled=
    done
}

is_running() { kill -0 "$1" 2>/dev/null; }

quote_text() {
    local text=${1//\\/\\\\}
    text=${text//$'\r'/\\r}
    printf "'%s'" "${text//\'/\'\'}"
}

quote_name() { printf '`%s`' "${1//\`/\`\`}"; }

check_accounts() {
    [[ $MYSQL_ROOT_PASSWORD$MYSQL_ALLOW_EMPTY_PASSWORD$MYSQL_RANDOM_ROOT_PASSWORD ]] ||
        mysql_error "A new database needs one of MYSQL_ROOT_PASSWORD, MYSQL_ALLOW_EMPTY_PASSWORD and" \
            "MYSQL_RANDOM_ROOT_PASSWORD."
    [[ ! ${node_options[peers]} || $MYSQL_ROOT_PASSWORD$MYSQL_RANDOM_ROOT_PASSWORD ]] ||
        mysql_error "In a cluster, root must have a password: set MYSQL_ROOT_PASSWORD."
    [[ $MYSQL_USER != root ]] || mysql_error "MYSQL_USER must not be root; use MYSQL_ROOT_PASSWORD for that account."
    [[ ! $MYSQL_USER || $MYSQL_PASSWORD ]] || mysql_warn "MYSQL_USER is not created, because MYSQL_PASSWORD is not set"
    [[ $MYSQL_USER || ! $MYSQL_PASSWORD ]] || mysql_warn "MYSQL_PASSWORD is ignored, because MYSQL_USER is not set"
}

account_statements() {
    local host root user pattern
    echo "SET NAMES utf8mb4; SET SESSION sql_mode = '', autocommit = ON; DROP DATABASE test;"
    for host in localhost "$MYSQL_ROOT_HOST"; do
        root=root@$(quote_text "$host")
        echo "CREATE USER IF NOT EXISTS $root; GRANT ALL ON *.* TO $root WITH GRANT OPTION;"
        echo "ALTER USER $root IDENTIFIED BY $(quote_text "$MYSQL_ROOT_PASSWORD");"
    done
    [[ ! $MYSQL_DATABASE ]] || echo "CREATE DATABASE IF NOT EXISTS $(quote_name "$MYSQL_DATABASE");"
    if [[ $MYSQL_USER && $MYSQL_PASSWORD ]]; then
        user="$(quote_text "$MYSQL_USER")@'%'"
        echo "CREATE USER $user IDENTIFIED BY $(quote_text "$MYSQL_PASSWORD");"
        # GRANT reads the name of a database as a pattern.
        pattern=${MYSQL_DATABASE//[\\_%]/\\&}
        [[ ! $MYSQL_DATABASE ]] || echo "GRANT ALL ON $(quote_name "$pattern").* TO $user;"
    fi
    # This account is the definer of the system views, so it cannot be dropped.
    [[ $MYSQL_ROOT_HOST == % ]] || echo "ALTER USER root@'%' ACCOUNT LOCK;"
}

docker_process_init_files() {
    # shellcheck disable=SC2034 # Older scripts run "${mysql[@]}".
    local mysql=(docker_process_sql) init_file
    for init_file; do
        case $init_file in
        *.sh | *.sql | *.sql.@(gz|bz2|xz|zst)) mysql_note "Running $init_file" ;;
        *) mysql_warn "Ignoring $init_file" ;;
        esac
        # shellcheck disable=SC1090
        case $init_file in
        *.sh) if [[ -x $init_file ]]; then "$init_file"; else source "$init_file"; fi ;;
        *.sql) docker_process_sql <"$init_file" ;;
        *.sql.gz) gunzip <"$init_file" | docker_process_sql ;;
        *.sql.bz2) bunzip2 <"$init_file" | docker_process_sql ;;
        *.sql.xz | *.sql.zst) zstd --decompress --stdout <"$init_file" | docker_process_sql ;;
        esac
    done
}

# Runs in a subshell. Its status is 97 at the end, because a sourced script may end it early with `exit 0`.
populate() {
    export TIDEWATER_INITIALIZING=1 MYSQL_UNIX_PORT=$SOCKET
    if [[ $MYSQL_RANDOM_ROOT_PASSWORD ]]; then
        MYSQL_ROOT_PASSWORD=$(head -c 24 /dev/urandom | base64)
        export MYSQL_ROOT_PASSWORD
        mysql_note "GENERATED ROOT PASSWORD: $MYSQL_ROOT_PASSWORD"
    fi
    account_statements | MYSQL_ROOT_PASSWORD=$1 MYSQL_DATABASE='' docker_process_sql --skip-show-warnings
    docker_process_init_files /docker-entrypoint-initdb.d/*
    if [[ $MYSQL_ONETIME_PASSWORD ]]; then
        docker_process_sql <<<"ALTER USER root@$(quote_text "$MYSQL_ROOT_HOST") PASSWORD EXPIRE;"
    fi
    exit 97
}

initialize() {
    local new=$DATADIR/tidewater.new server password status=0
    check_accounts
    ls /docker-entrypoint-initdb.d/ >/dev/null
    mysql_note "Initializing the database"
    mkdir -m 700 "$new"
    : >"$new/log"
    : >/tmp/.tidewater-initializing
    # The server always has TCP ports. These are on the loopback interface, and have numbers that no client expects.
    tidewater serve --data="$new/data" --mysql-defaults --host=127.0.0.1 --port=0 --status-host=127.0.0.1 \
        --status-port=0 "${server_arguments[@]}" &>"$new/log" &
    server=$!
    until [[ $(<"$new/log") =~ password:\ ([^ ]+)\ is\ the\ password ]]; do
        is_running $server || { cat "$new/log" >&2 && mysql_error "The server did not start."; }
        sleep 0.02
    done
    password=${BASH_REMATCH[1]}
    populate "$password" &
    wait $! || status=$?
    kill $server 2>/dev/null || true
    wait $server || { grep -vF -e "$password" "$new/log" >&2 && mysql_error "The server failed."; }
    ((status == 97)) || mysql_error "The initialization did not finish. The next start repeats it from the beginning."
    mv "$new/data" "$DATADIR/tidewater"
    sync "$DATADIR"
    rm -r "$new" /tmp/.tidewater-initializing
    mysql_note "MySQL init process done. Ready for start up."
}

# Asks the other nodes whether this one is the first of a new cluster. Otherwise it receives its data from them.
founds_cluster() {
    local name arguments=()
    for name in host peers peer-port cluster-secret-file; do
        [[ ! ${node_options[$name]} ]] || arguments+=("--$name=${node_options[$name]}")
    done
    tidewater cluster discover "${arguments[@]}" >"$DATADIR/tidewater.discovery" &
    wait $! || exit
    name=$(<"$DATADIR/tidewater.discovery")
    rm "$DATADIR/tidewater.discovery"
    [[ $name == new ]]
}

is_listening() {
    [[ -S $SOCKET ]] && grep -qsE "$(printf ':%04X [0:]+ 0A ' "${node_options[port]}")" /proc/net/tcp /proc/net/tcp6
}

# The database keeps global variables, so those that the options no longer name must be reset.
serve() {
    local record=$DATADIR/tidewater.variables name resets=() server rounds=0
    if [[ ! -e $record && -e $DATADIR/tidewater/options.toml ]]; then
        mv "$DATADIR/tidewater/options.toml" "$DATADIR/tidewater.options.old"
        mysql_warn "The node's remembered options do not apply in a container; see $DATADIR/tidewater.options.old."
    fi
    touch "$record"
    while read -r name; do
        [[ -v variables[$name] ]] || resets+=("--set-global=loose-$name=$(default_of "$name")")
    done < <(sort -u "$record" | grep .)
    printf '%s\n' "${!variables[@]}" >>"$record"
    # A node would remember options that have been removed here.
    rm -f "$DATADIR/tidewater/options.toml"
    [[ ! -S $SOCKET ]] || rm "$SOCKET"
    unset MYSQL_ROOT_PASSWORD MYSQL_PASSWORD

    tidewater serve --data="$DATADIR/tidewater" "${resets[@]}" "${server_arguments[@]}" "${node_arguments[@]}" &
    server=$!
    trap 'was_signaled=1; kill $server 2>/dev/null || true' TERM INT
    while is_running $server && ! is_listening; do
        if ((++rounds < 250)); then sleep 0.02; else sleep 0.5; fi || true
    done
    if is_running $server; then
        printf '%s\n' "${!variables[@]}" >"$record" || true
        # Testcontainers waits for this wording, and in some languages for two such lines.
        echo "/usr/sbin/mysqld: ready for connections. socket: '$SOCKET'" >&2
        echo "/usr/sbin/mysqld: ready for connections. port: ${node_options[port]}  MySQL Community Server" \
            "protocol, served by Tidewater." >&2
    fi
    wait_for $server
}

main() {
    if [[ ${0##*/} != mysqld && $# -gt 0 && $1 != -* ]]; then
        [[ ${1##*/} == mysqld ]] || exec "$@"
        shift
    fi
    # Process 1 ignores signals that it has no handler for. Its exit ends the other processes of the container.
    trap 'exit 143' TERM INT
    read_options "$@"
    read_environment
    check_volume
    ((EUID != 0)) || drop_privileges "$@"

    local warning lock
    for warning in "${warnings[@]}"; do mysql_warn "$warning"; done
    mkdir -p "$DATADIR" "${SOCKET%/*}"
    [[ -w $DATADIR ]] || mysql_error "User $EUID cannot write to $DATADIR. Change the owner of the volume."
    exec {lock}<"$DATADIR"
    flock --nonblock "$lock" || mysql_error "Another container is using $DATADIR."
    [[ ! -d $DATADIR/tidewater.new ]] || mysql_warn "Discarding an initialization that did not finish"
    rm -rf "$DATADIR/tidewater.new" /tmp/.tidewater-initializing
    assemble_arguments
    # After an interrupted join, the directory exists without a database.
    if [[ ! -e $DATADIR/tidewater/kv && ! -e $DATADIR/tidewater/node.json ]]; then
        if [[ ! ${node_options[peers]} ]] || founds_cluster; then
            [[ ! -e $DATADIR/tidewater ]] || mysql_error "$DATADIR/tidewater has no database. Restore or remove it."
            initialize
        fi
    fi
    serve
}

main "$@"
