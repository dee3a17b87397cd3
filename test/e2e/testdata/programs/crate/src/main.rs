use std::{env, fs, io::{BufRead, BufReader, Write}, net::TcpListener, thread};

fn main() {
    let listener = TcpListener::bind(format!("0.0.0.0:{}", env::var("PORT").unwrap())).unwrap();
    for mut client in listener.incoming().flatten() {
        thread::spawn(move || {
            BufReader::new(&client).lines().map_while(Result::ok).find(String::is_empty);
            let page = fs::read_to_string(env::args().nth(1).unwrap()).unwrap();
            write!(client, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{page}")
        });
    }
}
