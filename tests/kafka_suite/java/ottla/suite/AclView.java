package ottla.suite;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.CreateAclsResponse;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.AclDeleteResult.AclBindingDeleteResult;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** Kafka's Authorizer, as far as it stores access control entries. */
public record AclView(Supplier<Broker> broker) {
    public static Option<Plugin<Authorizer>> plugin(KafkaConfig config, Supplier<Broker> broker) {
        if (config.getString("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        Authorizer authorizer = View.of(Authorizer.class, new AclView(broker));
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    Iterable<AclBinding> acls(AclBindingFilter filter) {
        DescribeAclsResponse response = broker.get().send(new DescribeAclsRequest.Builder(filter));
        response.error().error().maybeThrow();
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    List<CompletableFuture<AclCreateResult>> createAcls(AuthorizableRequestContext context, List<AclBinding> bindings) {
        var request = new CreateAclsRequestData()
                .setCreations(bindings.stream().map(CreateAclsRequest::aclCreation).toList());
        CreateAclsResponse response = broker.get().send(new CreateAclsRequest.Builder(request));
        return response.results().stream()
                .map(result -> Errors.forCode(result.errorCode()))
                .map(error -> error == Errors.NONE ? AclCreateResult.SUCCESS : new AclCreateResult(error.exception()))
                .map(CompletableFuture::completedFuture)
                .toList();
    }

    List<CompletableFuture<AclDeleteResult>> deleteAcls(AuthorizableRequestContext context, List<AclBindingFilter> filters) {
        var request = new DeleteAclsRequestData()
                .setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        DeleteAclsResponse response = broker.get().send(new DeleteAclsRequest.Builder(request));
        return response.filterResults().stream()
                .map(result -> {
                    Errors.forCode(result.errorCode()).maybeThrow();
                    return new AclDeleteResult(result.matchingAcls().stream()
                            .map(DeleteAclsResponse::aclBinding)
                            .map(AclBindingDeleteResult::new)
                            .toList());
                })
                .map(CompletableFuture::completedFuture)
                .toList();
    }
}
