//! The `shoal` binary, which contains several programs.

#[global_allocator]
static ALLOCATOR: shoal_server::Jemalloc = shoal_server::Jemalloc;

fn main() {
    shoal_process::release::set_commit(env!("SHOAL_COMMIT"));
    std::process::exit(shoal_server::links::run(std::env::args_os().collect()));
}
