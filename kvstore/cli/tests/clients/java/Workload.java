import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.Arrays;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;

/**
 * The workload of `blackbox/other_clients.rs` for jetcd, which resumes the watch and the renewals by itself.
 * The arguments are endpoints, as `HOST:PORT`.
 */
public class Workload {
  static final long LEASE_SECONDS = 10;
  static final long REQUEST_TIMEOUT_SECONDS = 5;
  static final long PAUSE_MILLISECONDS = 50;

  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  static void reportFailure(Throwable error) {
    System.out.println("failed " + error.toString().replace('\n', ' '));
  }

  static void reportEvents(WatchResponse response) {
    for (var event : response.getEvents()) {
      var pair = event.getKeyValue();
      System.out.println("event " + pair.getKey().toString(UTF_8) + " " + pair.getModRevision());
    }
  }

  /** Puts a key, reads it, and puts another in a transaction that depends on the first. */
  static void writeAndRead(KV store, long number) throws ExecutionException, InterruptedException, TimeoutException {
    var key = "keys/put-" + number;
    var put = store.put(bytes(key), bytes(key)).get(REQUEST_TIMEOUT_SECONDS, SECONDS);
    System.out.println("put " + key + " " + put.getHeader().getRevision());

    var found = store.get(bytes(key)).get(REQUEST_TIMEOUT_SECONDS, SECONDS).getKvs();
    System.out.println("get " + key + " " + (found.isEmpty() ? "missing" : found.get(0).getValue().toString(UTF_8)));

    var dependentKey = "keys/txn-" + number;
    var transaction = store.txn()
        .If(new Cmp(bytes(key), Cmp.Op.EQUAL, CmpTarget.value(bytes(key))))
        .Then(Op.put(bytes(dependentKey), ByteSequence.EMPTY, PutOption.DEFAULT))
        .commit()
        .get(REQUEST_TIMEOUT_SECONDS, SECONDS);
    var revision = transaction.getHeader().getRevision();
    System.out.println("txn " + dependentKey + " " + revision + " " + transaction.isSucceeded());
  }

  /** Runs until it is killed. */
  public static void main(String[] endpoints) throws Exception {
    var urls = Arrays.stream(endpoints).map(endpoint -> "http://" + endpoint).toArray(String[]::new);
    var client = Client.builder().endpoints(urls).build();
    var store = client.getKVClient();
    var leaseId = client.getLeaseClient().grant(LEASE_SECONDS).get().getID();
    var withLease = PutOption.builder().withLeaseId(leaseId).build();
    var startRevision = store.put(bytes("leased"), ByteSequence.EMPTY, withLease).get().getHeader().getRevision();
    System.out.println("started " + startRevision);

    var renewals = Observers.<LeaseKeepAliveResponse>builder()
        .onNext(response -> System.out.println("renewed " + response.getTTL()))
        .onError(Workload::reportFailure)
        .build();
    client.getLeaseClient().keepAlive(leaseId, renewals);
    var allKeys = WatchOption.builder().isPrefix(true).withRevision(startRevision + 1).build();
    client.getWatchClient().watch(bytes("keys/"), allKeys, Workload::reportEvents, Workload::reportFailure);
    for (long number = 0; ; number++) {
      try {
        writeAndRead(store, number);
      } catch (ExecutionException | TimeoutException error) {
        reportFailure(error);
      }
      Thread.sleep(PAUSE_MILLISECONDS);
    }
  }
}
