domains: [crate.example.com]
command: cargo run --release -- page.txt
