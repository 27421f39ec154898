import com.ctrip.framework.apollo.openapi.client.ApolloOpenApiClient;
import com.ctrip.framework.apollo.openapi.client.exception.ApolloOpenApiException;
import com.ctrip.framework.apollo.openapi.dto.NamespaceReleaseDTO;
import com.ctrip.framework.apollo.openapi.dto.OpenAppDTO;
import com.ctrip.framework.apollo.openapi.dto.OpenAppNamespaceDTO;
import com.ctrip.framework.apollo.openapi.dto.OpenClusterDTO;
import com.ctrip.framework.apollo.openapi.dto.OpenCreateAppDTO;
import com.ctrip.framework.apollo.openapi.dto.OpenItemDTO;
import com.ctrip.framework.apollo.openapi.dto.OpenNamespaceDTO;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

/** Manages the app "shop" with Apollo's client for the open API. Items are in its main namespace. */
public class ApolloAdmin {
    private static final String APP = "shop";
    private static final String ENV = "DEV";
    private static final String CLUSTER = "default";
    private static final String MAIN = "application";
    private static final String OPERATOR = "ann";

    private final ApolloOpenApiClient client;

    public static void main(String[] args) throws Exception {
        ObjectServer.serve(ApolloAdmin.class, args[0]);
    }

    public ApolloAdmin(String url, String token) {
        client = ApolloOpenApiClient.newBuilder().withPortalUrl(url).withToken(token).withReadTimeout(30_000).build();
    }

    public void createApp() {
        var app = new OpenAppDTO();
        app.setAppId(APP);
        app.setName("Shop");
        app.setOrgId("sales");
        app.setOrgName("Sales");
        app.setOwnerName(OPERATOR);
        app.setOwnerEmail("ann@example.com");
        var request = new OpenCreateAppDTO();
        request.setApp(app);
        request.setAdmins(Set.of(OPERATOR));
        client.createApp(request);
    }

    public List<String> apps() {
        return client.getAppsByIds(List.of(APP)).stream().map(OpenAppDTO::getName).toList();
    }

    public String createCluster(String name) {
        var cluster = new OpenClusterDTO();
        cluster.setAppId(APP);
        cluster.setName(name);
        cluster.setDataChangeCreatedBy(OPERATOR);
        client.createCluster(ENV, cluster);
        return client.getCluster(APP, ENV, name).getName();
    }

    public List<String> clusters() {
        return client.getEnvClusterInfo(APP).getFirst().getClusters().stream().sorted().toList();
    }

    public String createNamespace(String name, String format) {
        var namespace = new OpenAppNamespaceDTO();
        namespace.setAppId(APP);
        namespace.setName(name);
        namespace.setFormat(format);
        namespace.setDataChangeCreatedBy(OPERATOR);
        return client.createAppNamespace(namespace).getName();
    }

    public List<String> namespaces() {
        return client.getNamespaces(APP, ENV, CLUSTER).stream().map(OpenNamespaceDTO::getNamespaceName).sorted().toList();
    }

    public boolean isLocked() {
        return client.getNamespaceLock(APP, ENV, CLUSTER, MAIN).isLocked();
    }

    /** Returns 200, or the status with which the request was refused. */
    public int create(String key, String value) {
        try {
            client.createItem(APP, ENV, CLUSTER, MAIN, item(key, value));
            return 200;
        } catch (RuntimeException error) {
            if (error.getCause() instanceof ApolloOpenApiException refusal) {
                return refusal.getStatus();
            }
            throw error;
        }
    }

    public void update(String key, String value) {
        client.updateItem(APP, ENV, CLUSTER, MAIN, item(key, value));
    }

    public void createOrUpdate(String key, String value) {
        client.createOrUpdateItem(APP, ENV, CLUSTER, MAIN, item(key, value));
    }

    public void remove(String key) {
        client.removeItem(APP, ENV, CLUSTER, MAIN, key, OPERATOR);
    }

    public String value(String key) {
        OpenItemDTO item = client.getItem(APP, ENV, CLUSTER, MAIN, key);
        return item == null ? "missing" : item.getValue();
    }

    /** Returns the keys on a page of two items. */
    public List<String> page(String number) {
        var page = client.findItemsByNamespace(APP, ENV, CLUSTER, MAIN, Integer.parseInt(number), 2);
        return page.getContent().stream().map(OpenItemDTO::getKey).toList();
    }

    /** Returns the id of the release. */
    public long publish() {
        var release = new NamespaceReleaseDTO();
        release.setReleaseTitle("next");
        release.setReleasedBy(OPERATOR);
        return client.publishNamespace(APP, ENV, CLUSTER, MAIN, release).getId();
    }

    public void rollBack(String id) {
        client.rollbackRelease(ENV, Long.parseLong(id), OPERATOR);
    }

    public Map<String, String> published() {
        return new TreeMap<>(client.getLatestActiveRelease(APP, ENV, CLUSTER, MAIN).getConfigurations());
    }

    private static OpenItemDTO item(String key, String value) {
        var item = new OpenItemDTO();
        item.setKey(key);
        item.setValue(value);
        item.setDataChangeCreatedBy(OPERATOR);
        item.setDataChangeLastModifiedBy(OPERATOR);
        return item;
    }
}
