<?php
// Installs the WordPress of the current folder, and stores the content that arrives as JSON on the standard input.
define('WP_INSTALLING', true);
define('WP_IMPORTING', true);
require getcwd() . '/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

$content = json_decode(file_get_contents('php://stdin'), true);
wp_install('Harbor', 'owner', 'owner@example.org', true);
foreach (['comment_previously_approved', 'comments_notify', 'moderation_notify'] as $name) update_option($name, 0);
$wp_rewrite->set_permalink_structure('/%postname%/');
// The next request builds the rules, with those of categories and tags.
delete_option('rewrite_rules');
wp_defer_term_counting(true);
wp_defer_comment_counting(true);
foreach ($content['users'] as $name) {
    $users[$name] = wp_insert_user(['user_login' => $name, 'user_pass' => 'secret', 'role' => 'editor']);
}
foreach ($content['categories'] as $name) $categories[$name] = wp_create_category($name);
foreach ($content['posts'] as $item) {
    $id = wp_insert_post([
        'import_id' => $item['id'], 'post_title' => $item['title'], 'post_name' => $item['slug'],
        'post_content' => $item['body'], 'post_date' => $item['date'], 'post_status' => 'publish',
        'post_author' => $users[$item['author']], 'post_category' => [$categories[$item['category']]],
        'meta_input' => ['_edit_last' => $users[$item['author']], 'subtitle' => $item['title'], 'views' => $item['id']],
    ]);
    wp_set_post_tags($id, $item['tags']);
    foreach ($item['comments'] as $position => [$author, $text]) {
        wp_insert_comment([
            'comment_post_ID' => $id, 'comment_author' => $author, 'comment_author_email' => "$author@example.org",
            'comment_content' => $text, 'comment_date' => gmdate('Y-m-d H:i:s', strtotime($item['date']) + $position),
        ]);
    }
}
wp_defer_term_counting(false);
wp_defer_comment_counting(false);
