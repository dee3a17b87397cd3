package demo;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.*;

@SpringBootApplication
@RestController
public class App {
    @GetMapping("/")
    String home() { return "Greetings from Spring Boot!"; }

    public static void main(String[] args) { SpringApplication.run(App.class, args); }
}
