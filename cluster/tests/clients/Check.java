import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.Watcher;
import io.fabric8.kubernetes.client.WatcherException;
import io.fabric8.kubernetes.client.dsl.PodResource;
import java.io.ByteArrayOutputStream;
import java.net.InetAddress;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Random;
import java.util.concurrent.LinkedBlockingQueue;

/** The fabric8 client, with the default kubeconfig and the pod `web`. */
public class Check {
  static void expect(Object actual, Object expected) {
    if (!expected.equals(actual)) {
      throw new AssertionError(actual + " is not " + expected);
    }
  }

  static void watch(KubernetesClient client) throws Exception {
    var object = new ConfigMapBuilder().withNewMetadata().withName("java").endMetadata().build();
    var map = client.configMaps().inNamespace("default").resource(object);
    var events = new LinkedBlockingQueue<Object>();
    var watch = map.watch(new Watcher<ConfigMap>() {
      @Override
      public void eventReceived(Action action, ConfigMap changed) {
        events.add(action);
      }

      @Override
      public void onClose(WatcherException cause) {
        events.add(cause);
      }
    });
    map.create();
    expect(events.take(), Watcher.Action.ADDED);
    map.delete();
    expect(events.take(), Watcher.Action.DELETED);
    watch.close();
    System.out.println("watch");
  }

  static void exec(PodResource pod) throws Exception {
    var out = new ByteArrayOutputStream();
    var err = new ByteArrayOutputStream();
    try (var session = pod.writingOutput(out).writingError(err).exec("sh", "-c", "echo out; echo err >&2; exit 3")) {
      expect(session.exitCode().get(), 3);
    }
    expect(out + "|" + err, "out\n|err\n");
    System.out.println("exec");
  }

  static void copy(PodResource pod) throws Exception {
    for (int size : new int[] {10, 100_000, 3 << 20}) {
      var data = new byte[size];
      new Random(size).nextBytes(data);
      var file = Files.write(Files.createTempDirectory(Path.of("/run"), "java").resolve("file"), data);
      expect(pod.file("/tmp/java-file").upload(file), true);
      expect(pod.dir("/tmp/java").upload(file.getParent()), true);
      for (var remote : new String[] {"/tmp/java-file", "/tmp/java/file"}) {
        var back = Files.createTempFile(Path.of("/run"), "java", null);
        expect(pod.file(remote).copy(back), true);
        expect(Files.mismatch(file, back), -1L);
      }
    }
    System.out.println("copy");
  }

  static void forward(PodResource pod) throws Exception {
    try (var port = pod.portForward(8080, InetAddress.getByName("127.0.0.1"), 0);
        var page = URI.create("http://127.0.0.1:" + port.getLocalPort()).toURL().openStream()) {
      expect(new String(page.readAllBytes()).contains("hello from web"), true);
    }
    System.out.println("forward");
  }

  public static void main(String[] args) throws Exception {
    try (var client = new KubernetesClientBuilder().build()) {
      var pod = client.pods().inNamespace("default").withName("web");
      watch(client);
      exec(pod);
      copy(pod);
      forward(pod);
    }
  }
}
