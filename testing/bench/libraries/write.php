<?php
// Writes logins with carts through the session handler of phpredis, and prints the library's name and version.
//
// Usage: php write.php DATASET PORT COUNT INPUTS

[, , $port, $count, $inputs] = $argv;
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$port?persistent=1");
ini_set('session.gc_maxlifetime', '86400');
ini_set('session.use_cookies', '0');

$lines = fopen($inputs, 'r');
for ($number = 0; $number < $count; $number++) {
    $record = json_decode(fgets($lines), true, flags: JSON_THROW_ON_ERROR);
    $user = $record['user'];
    session_id(session_create_id());
    session_start() or exit(1);
    $_SESSION = [
        'user_id' => $user['id'],
        'name' => $user['name'],
        'email' => $user['email'],
        'locale' => $user['locale'],
        'ip' => $user['ip'],
        'csrf_token' => substr($record['token'], 0, 40),
        'last_seen' => $record['time'],
        'cart' => $record['order']['items'],
    ];
    session_write_close() or exit(1);
}
echo 'phpredis ', phpversion('redis'), "\n";
