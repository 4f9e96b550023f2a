import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** Spring Authorization Server as it comes. `processes/sign_in.rs` passes all settings as arguments. */
@EnableAutoConfiguration
public class SpringProvider {
  public static void main(String[] arguments) {
    SpringApplication.run(SpringProvider.class, arguments);
  }
}
