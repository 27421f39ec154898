import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.auth.Permission;
import io.etcd.jetcd.lock.LockResponse;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** A client of etcd with one endpoint. */
public class JetcdClient {
    private final Client client;
    private final List<String> watched = new CopyOnWriteArrayList<>();
    private volatile long lease;
    private volatile Future<LockResponse> lock;

    public static void main(String[] args) throws Exception {
        ObjectServer.serve(JetcdClient.class, args[0]);
    }

    public JetcdClient(String endpoint) {
        client = Client.builder().endpoints(endpoint).build();
    }

    public JetcdClient(String endpoint, String user, String password) {
        client = Client.builder().endpoints(endpoint).user(bytes(user)).password(bytes(password)).build();
    }

    public void put(String key, String value) throws Exception {
        await(client.getKVClient().put(bytes(key), bytes(value)));
    }

    public String get(String key) throws Exception {
        return await(client.getKVClient().get(bytes(key))).getKvs().get(0).getValue().toString(UTF_8);
    }

    public void watch(String key) throws Exception {
        openWatch(key, watched::add);
    }

    /** Returns all values and errors that the watches have delivered. */
    public String watched() {
        return String.join(" ", watched);
    }

    public void openAndCloseWatches(String key, String count) throws Exception {
        for (int left = Integer.parseInt(count); left > 0; left--) {
            openWatch(key, value -> {}).close();
        }
    }

    /** Begins to wait for a lock, with a lease that the client keeps alive. */
    public void requestLock(String name) throws Exception {
        lease = await(client.getLeaseClient().grant(30)).getID();
        client.getLeaseClient().keepAlive(lease, Observers.observer(response -> {}));
        lock = client.getLockClient().lock(bytes(name), lease);
    }

    public boolean hasLock() throws Exception {
        return lock.isDone() && await(client.getKVClient().get(lock.get().getKey())).getCount() == 1;
    }

    public void revokeLease() throws Exception {
        await(client.getLeaseClient().revoke(lease));
    }

    /** Creates a user, and a role of the same name that may read and write one key. */
    public void addUser(String name, String password, String key) throws Exception {
        var auth = client.getAuthClient();
        await(auth.userAdd(bytes(name), bytes(password)));
        await(auth.roleAdd(bytes(name)));
        await(auth.roleGrantPermission(bytes(name), bytes(key), ByteSequence.EMPTY, Permission.Type.READWRITE));
        await(auth.userGrantRole(bytes(name), bytes(name)));
    }

    public void requireLogins() throws Exception {
        await(client.getAuthClient().authEnable());
    }

    public void setPassword(String name, String password) throws Exception {
        await(client.getAuthClient().userChangePassword(bytes(name), bytes(password)));
    }

    private Watch.Watcher openWatch(String key, Consumer<String> receiver) throws Exception {
        var created = new CompletableFuture<Void>();
        var watcher = client.getWatchClient().watch(bytes(key), WatchOption.builder().withCreateNotify(true).build(), response -> {
            created.complete(null);
            response.getEvents().forEach(event -> receiver.accept(event.getKeyValue().getValue().toString(UTF_8)));
        }, (Throwable error) -> receiver.accept(error.toString()));
        await(created);
        return watcher;
    }

    private static <T> T await(Future<T> future) throws Exception {
        return future.get(25, SECONDS);
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }
}
