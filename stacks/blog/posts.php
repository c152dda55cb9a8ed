<?php
// POST /posts?name=NAME stores a post, and writes the page that nginx serves as /pages/NAME.
$db = new PDO('mysql:host=db;dbname=blog', 'blog', file_get_contents('/run/secrets/db_password'), [PDO::ATTR_TIMEOUT => 5]);

if ($_SERVER['REQUEST_METHOD'] !== 'POST') {
    header('Content-Type: application/json');
    exit(json_encode($db->query('SELECT name, body FROM posts ORDER BY number')->fetchAll(PDO::FETCH_NUM)));
}

$name = $_GET['name'] ?? '';
if (!preg_match('/^[\w-]+$/D', $name)) {
    http_response_code(400);
    exit("a name has letters, digits and dashes\n");
}
$body = file_get_contents('php://input');
$page = fopen("/srv/pages/$name", 'w');
if (fwrite($page, $body) !== strlen($body) || !fsync($page) || !fsync(fopen('/srv/pages', 'r'))) {
    throw new RuntimeException("the page $name could not be written");
}
$db->prepare('INSERT INTO posts (name, body) VALUES (?, ?)')->execute([$name, $body]);
http_response_code(201);
