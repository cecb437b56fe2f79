# Translates the arguments and option files of mysqld into options of `tidewater serve`.
# shellcheck shell=bash disable=SC2034

DATADIR=/var/lib/mysql
SOCKET=/var/run/mysqld/mysqld.sock
# Options of `tidewater serve`. Those of the node do not apply while the database is initialized.
declare -A server_options=([secure-file-priv]=/var/lib/mysql-files) node_options=([port]=3306)
# The values of system variables, and the names of those whose errors are only logged.
declare -A variables=() is_loose=()
# Whether each option of `tidewater serve` takes a value.
declare -A takes_value=()
bind_address=0.0.0.0
warnings=()

is_off() { [[ ${1,,} == @(0|off|false) ]]; }

# Takes the name of an option, and its value if it has one.
set_option() {
    local given=${1//_/-} value=${2-ON} name loose=
    [[ $given == +([[:alnum:].-]) ]] || mysql_error "'$1' is not the name of an option."
    name=${given#loose-}
    [[ $name == "$given" ]] || loose=1
    case $name in
    datadir) DATADIR=${value%/} ;;
    socket) SOCKET=$value ;;
    bind-address) bind_address=${value/#\*/0.0.0.0} ;;
    ssl-cert | ssl-key | ssl-ca) server_options[tls-${name#ssl-}]=$value ;;
    default-time-zone) set_option time-zone "$value" ;;
    skip-slave-start) set_option skip-replica-start "$value" ;;
    log-bin)
        unset 'server_options[skip-log-bin]'
        server_options[log-bin]=ON
        (($# == 1)) || warnings+=("The file name of log-bin is ignored: the binary log is stored in the database")
        ;;
    skip-log-bin | disable-log-bin)
        unset 'server_options[log-bin]'
        server_options[skip-log-bin]=ON
        ;;
    port | host | status-@(host|port) | peers | peer-port | cluster-secret-file | pd?(-port) | store?(-status)-port | \
        labels | drain-wait)
        (($# == 2)) || mysql_error "The option $name needs a value."
        node_options[$name]=$value
        ;;
    skip-grant-tables | skip-networking | init-file | initialize?(-insecure) | daemonize)
        is_off "$value" || mysql_error "The option $name is not supported."
        ;;
    data | in-memory | ?(new-)cluster | join?(-file) | root-@(password-file|socket-user) | set-global | sql-host | \
        mysql-defaults)
        mysql_error "The option $name belongs to 'tidewater serve'. Run that command to bypass MySQL's entry point."
        ;;
    lower-case-table-names) warnings+=("$name is ignored: table names keep their case, and are compared without it") ;;
    user | console | pid-file | log-error | tmpdir | basedir | lc-messages-dir | upgrade | ?(skip-)mysqlx* | \
        skip-@(name-resolve|host-cache|external-locking) | ?(skip-)@(ssl|symbolic-links) | mysql-native-password | \
        ?(skip-)character-set-client-handshake)
        warnings+=("The option $name has no effect in Tidewater")
        ;;
    *)
        if [[ -v takes_value[$name] ]]; then
            [[ $# == 2 || ! ${takes_value[$name]} ]] || mysql_error "The option $name needs a value."
            server_options[$name]=$value
        else
            set_variable "$name" "$value" "$loose"
        fi
        ;;
    esac
}

set_variable() {
    local name=${1#enable-} value=$2 loose=$3 units=KMGT
    if [[ $name == @(skip|disable)-* ]]; then
        name=${name#*-}
        if is_off "$value"; then value=ON; else value=OFF; fi
    fi
    if [[ ${value^^} =~ ^([0-9]+)([KMGT])$ ]]; then
        units=${units%"${BASH_REMATCH[2]}"*}
        value=$((10#${BASH_REMATCH[1]} << 10 * (${#units} + 1)))
    fi
    # These tune parts of MySQL that Tidewater does not have. The few that exist here are applied.
    case $name in
    innodb* | myisam* | performance-schema* | table-open-cache* | thread-* | relay-log* | open-files-limit | \
        back-log | log-@(slave|replica)-updates) loose=1 ;;
    esac
    name=${name//-/_}
    variables[$name]=$value
    is_loose[$name]=$loose
}

# The value of a variable in a new database, which has MySQL's defaults.
default_of() {
    case $1 in
    character_set_@(server|database|connection)) echo utf8mb4 ;;
    collation_* | default_collation_for_utf8mb4) echo utf8mb4_0900_ai_ci ;;
    default_authentication_plugin) echo caching_sha2_password ;;
    explain_format) echo TRADITIONAL ;;
    tidewater_analyze_rows | tidewater_ordered_auto_increment) echo ON ;;
    *) echo DEFAULT ;;
    esac
}

read_option_file() {
    local file=$1 depth=${2:-0} line group='' path number=0
    local text=$'("([^"]*)"|\'([^\']*)\'|([^#"\'[:space:]][^#]*)?)'
    local option="^([[:alnum:]_.-]+)[[:space:]]*(=[[:space:]]*$text)?[[:space:]]*(#.*)?\$"
    [[ -f $file && -r $file ]] || mysql_error "Cannot read the option file $file."
    ((depth < 10)) || mysql_error "$file: option files include each other too deeply."
    while IFS=$' \t\r' read -r line || [[ $line ]]; do
        ((++number))
        line=${line#$'\xef\xbb\xbf'}
        case $line in
        '' | [\#\;]*) ;;
        '!includedir'[[:space:]]*)
            for path in "${line##!includedir+([[:space:]])}"/*.cnf; do read_option_file "$path" $((depth + 1)); done
            ;;
        '!include'[[:space:]]*) read_option_file "${line##!include+([[:space:]])}" $((depth + 1)) ;;
        \[*\]*) group=${line%%]*}] ;;
        *)
            [[ $group ]] || mysql_error "$file:$number: an option precedes the first [group]."
            [[ ${group,,} == \[*( )@(mysqld|server|mysqld-8.4)*( )\] ]] || continue
            [[ $line =~ $option ]] || mysql_error "$file:$number: cannot parse the line."
            local name=${BASH_REMATCH[1]} value=${BASH_REMATCH[4]}${BASH_REMATCH[5]}${BASH_REMATCH[6]%%+([[:space:]])}
            [[ $value != *\\* ]] || mysql_error "$file:$number: escape sequences are not supported."
            set_option "$name" ${BASH_REMATCH[2]:+"$value"}
            ;;
        esac
    done <"$file"
}

read_options() {
    local files=() line file argument
    while read -r line; do
        [[ ! $line =~ ^(-.,\ )?--([a-z0-9-]+)(\ \<)? ]] || takes_value[${BASH_REMATCH[2]}]=${BASH_REMATCH[3]}
    done < <(tidewater serve --help | grep -E '^ {2,6}-')
    for file in /etc/my.cnf /etc/mysql/my.cnf; do
        [[ ! -e $file ]] || files+=("$file")
    done
    while [[ $1 == --@(no-defaults|defaults-file=*|defaults-extra-file=*) ]]; do
        [[ $1 == --defaults-extra-file=* ]] || files=()
        [[ $1 == --no-defaults ]] || files+=("${1#*=}")
        shift
    done
    for file in "${files[@]}"; do read_option_file "$file"; done
    while (($#)); do
        argument=$1
        shift
        case $argument in
        -V | --version) exec tidewater --version ;;
        '-?' | --help) exec tidewater serve --help ;;
        --*=*) line=${argument#--} && set_option "${line%%=*}" "${line#*=}" ;;
        --?*)
            if [[ $1 == [!-]* ]]; then set_option "${argument#--}" "$1" && shift; else set_option "${argument#--}"; fi
            ;;
        *) mysql_error "Unexpected argument '$argument'. Write options as --name=value." ;;
        esac
    done
    [[ $DATADIR == /?* && $SOCKET == /?*/?* ]] || mysql_error "datadir and socket must be absolute paths below /."
    [[ ${node_options[port]} == [1-9]*([0-9]) ]] || mysql_error "port must be a positive number."
}

assemble_arguments() {
    local name blocks size
    [[ $bind_address != *:* ]] || bind_address=[$bind_address]
    if [[ ${node_options[peers]} ]]; then
        node_options[sql-host]=$bind_address
        : "${node_options[status-host]:=$bind_address}"
    else
        : "${node_options[host]:=$bind_address}"
    fi
    # The usual reserve would fill a small volume, such as a tmpfs.
    read -r blocks size < <(stat -f -c '%b %S' "$DATADIR")
    ((blocks * size / 20 >= 1 << 30)) || : "${server_options[reserve-space]:=$((blocks * size / 20))}"

    server_arguments=("--socket=$SOCKET") node_arguments=()
    for name in "${!node_options[@]}"; do node_arguments+=("--$name=${node_options[$name]}"); done
    for name in "${!server_options[@]}"; do
        if [[ ${takes_value[$name]} ]]; then
            server_arguments+=("--$name=${server_options[$name]}")
        elif ! is_off "${server_options[$name]}"; then
            server_arguments+=("--$name")
        fi
    done
    # A character set also sets its collation, so it must come first. It does in sorted order.
    while read -r name; do
        server_arguments+=("--set-global=${is_loose[$name]:+loose-}$name=${variables[$name]}")
    done < <(printf '%s\n' "${!variables[@]}" | sort | grep .)
}
