;; A plugin without the SDK. Its functions return their arguments.
;; A test inserts code that runs first in every call.
(module
  (import "tidewater" "fetch" (func $fetch (param i32) (result i32)))
  (import "tidewater" "copy" (func $copy (param i32)))
  (import "tidewater" "output" (func $output (param i32 i32)))
  (memory (export "memory") 1)
  (global $count (mut i32) (i32.const 0))
  (func $recurse (call $recurse))
  (func $echo (param $field i32) (local $length i32)
    (local.set $length (call $fetch (local.get $field)))
    (call $copy (i32.const 0))
    (call $output (i32.const 0) (local.get $length)))
  (func (export "tidewater_interface") (result i32) (i32.const 1))
  (func (export "tidewater_call") (param $operation i32) (result i32)
    (;inserted;)
    (if (i32.eq (local.get $operation) (i32.const 12)) (then (call $echo (i32.const 2))))
    (i32.const 0)))
