<?php
define('DB_HOST', '127.0.0.1:' . getenv('DATABASE_PORT'));
define('DB_NAME', 'wordpress');
define('DB_USER', 'root');
define('DB_PASSWORD', '');
define('DB_CHARSET', 'utf8mb4');
define('WP_HOME', 'http://' . ($_SERVER['HTTP_HOST'] ??= '127.0.0.1'));
define('WP_SITEURL', WP_HOME);
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
function wp_mail() {}
$table_prefix = 'wp_';

require_once ABSPATH . 'wp-includes/plugin.php';
// WP_HTTP_BLOCK_EXTERNAL still allows requests to the site itself.
add_filter('pre_http_request', fn() => new WP_Error('blocked', 'No requests are allowed.'));
// All comments come from one address within seconds.
add_filter('comment_flood_filter', '__return_false', 99);
// Checks for updates fail here, and would be repeated more often than on a real site.
add_action('init', function () {
    foreach (['core', 'plugins', 'themes'] as $part) remove_action('admin_init', "_maybe_update_$part");
});
require_once ABSPATH . 'wp-settings.php';
